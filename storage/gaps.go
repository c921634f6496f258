package storage

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// maxGaps limits the size of the gap index, because every change to it copies the list, and every write searches it.
const maxGaps = 512

// gap is a range of engine keys, [lower, upper), that holds only deleted keys. It is immutable once it is in a gapList.
type gap struct {
	lower, upper []byte
	serial       uint64 // the order of creation; the oldest gap is evicted first
}

// gapList is sorted, disjoint and immutable.
type gapList []*gap

// from returns the index of the first gap that ends after key.
func (l gapList) from(key []byte) int {
	return sort.Search(len(l), func(i int) bool { return bytes.Compare(l[i].upper, key) > 0 })
}

// within returns the gaps that overlap [lower, upper).
func (l gapList) within(lower, upper []byte) gapList {
	l = l[l.from(lower):]
	return l[:sort.Search(len(l), func(i int) bool { return bytes.Compare(l[i].lower, upper) >= 0 })]
}

// gapIndex remembers where scans found long runs of deleted keys, such as the head of a queue, so that later scans seek past
// them. The engine would step over each tombstone until a compaction removes it.
//
// A gap is added by a probe: a read of the newest state that verifies that a range has no live keys (see probeGap).
//
// Invariant: no key in a listed gap exists in the engine. Two rules maintain this. A write removes its keys from the gaps before it
// becomes visible. And a probe ends its gap before any key that was being written at any time while the probe ran.
type gapIndex struct {
	list atomic.Pointer[gapList] // changes under mu

	mu      sync.Mutex // protects the fields below
	writing []*gapWrite
	probe   *gap // the range that the running probe may still add as a gap; nil if no probe is running
	serial  uint64
}

// gapWrite is a write in flight.
type gapWrite struct {
	repr []byte // the encoded batch; nil if it may write any key
}

// eachKey calls fn with every key that the batch sets.
func (w *gapWrite) eachKey(fn func(key []byte)) {
	for r := batchrepr.Read(w.repr); ; {
		kind, key, _, ok, err := r.Next()
		if !ok || err != nil {
			return // an error is impossible: the batch was encoded in memory
		}
		if kind == pebble.InternalKeyKindSet {
			fn(key)
		}
	}
}

// shorten ends a probe's range before the first key of the write that lies in it.
func (w *gapWrite) shorten(probe *gap) {
	if w.repr == nil {
		probe.upper = probe.lower
		return
	}
	w.eachKey(func(key []byte) {
		if bytes.Compare(key, probe.lower) >= 0 && bytes.Compare(key, probe.upper) < 0 {
			probe.upper = bytes.Clone(key)
		}
	})
}

func (x *gapIndex) load() gapList {
	if l := x.list.Load(); l != nil {
		return *l
	}
	return nil
}

// store publishes l, after evicting its oldest gaps if it has too many. It may modify l, which must not be shared yet.
func (x *gapIndex) store(l gapList) {
	if excess := len(l) - maxGaps; excess > 0 {
		slices.SortFunc(l, func(a, b *gap) int { return cmp.Compare(a.serial, b.serial) })
		l = l[excess:]
		slices.SortFunc(l, func(a, b *gap) int { return bytes.Compare(a.lower, b.lower) })
	}
	x.list.Store(&l)
}

// beginWrite must be called before a write becomes visible, and endWrite after it has.
func (x *gapIndex) beginWrite(w *gapWrite) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.writing = append(x.writing, w)
	if x.probe != nil {
		w.shorten(x.probe)
	}
	switch list := x.load(); {
	case len(list) == 0:
	case w.repr == nil:
		x.store(nil)
	default:
		x.removeKeys(list, w)
	}
}

func (x *gapIndex) endWrite(w *gapWrite) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.writing = slices.DeleteFunc(x.writing, func(other *gapWrite) bool { return other == w })
	w.repr = nil
}

// removeKeys removes the keys of a write from the gaps. A gap keeps only its parts before the first and after the last key written in it.
func (x *gapIndex) removeKeys(list gapList, w *gapWrite) {
	var hits map[int][2][]byte // by gap: the lowest and the highest key written into it
	w.eachKey(func(key []byte) {
		i := list.from(key)
		if i == len(list) || bytes.Compare(key, list[i].lower) < 0 {
			return
		}
		if hits == nil {
			hits = make(map[int][2][]byte)
		}
		hit, again := hits[i]
		if !again || bytes.Compare(key, hit[0]) < 0 {
			hit[0] = key
		}
		if bytes.Compare(key, hit[1]) > 0 {
			hit[1] = key
		}
		hits[i] = hit
	})
	if hits == nil {
		return
	}
	next := make(gapList, 0, len(list)+len(hits))
	for i, g := range list {
		hit, ok := hits[i]
		if !ok {
			next = append(next, g)
			continue
		}
		for _, part := range []*gap{{g.lower, bytes.Clone(hit[0]), g.serial}, {successor(hit[1]), g.upper, g.serial}} {
			if bytes.Compare(part.lower, part.upper) < 0 {
				next = append(next, part)
			}
		}
	}
	x.store(next)
}

// successor returns the smallest key after key, in new memory.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// beginProbe starts a probe of [lower, upper). It returns false if another probe is running. Otherwise the caller must open its
// iterator after this call, may skip the returned gaps, and must call endProbe.
func (x *gapIndex) beginProbe(lower, upper []byte) (known gapList, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.probe != nil {
		return nil, false
	}
	x.probe = &gap{lower: lower, upper: upper}
	for _, w := range x.writing {
		w.shorten(x.probe)
	}
	return x.load(), true
}

// endProbe finishes a probe that found no live key before end, and adds that range as a gap. A nil end adds nothing.
func (x *gapIndex) endProbe(end []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	g := x.probe
	x.probe = nil
	if bytes.Compare(end, g.upper) < 0 {
		g.upper = end
	}
	if bytes.Compare(g.lower, g.upper) >= 0 {
		return
	}
	x.serial++
	g.serial = x.serial
	list := x.load()
	first := sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].upper, g.lower) >= 0 })
	last := first
	for ; last < len(list) && bytes.Compare(list[last].lower, g.upper) <= 0; last++ {
		if bytes.Compare(list[last].lower, g.lower) < 0 {
			g.lower = list[last].lower
		}
		if bytes.Compare(list[last].upper, g.upper) > 0 {
			g.upper = list[last].upper
		}
	}
	x.store(slices.Concat(list[:first], gapList{g}, list[last:]))
}

// snapshotTries bounds how often a snapshot is retaken because the gaps changed meanwhile.
const snapshotTries = 4

// snapshotWithGaps returns an engine snapshot, and gaps that have no live keys in that snapshot. A list of gaps qualifies if it
// was current both before and after the snapshot was taken.
func (s *Store) snapshotWithGaps() (*pebble.Snapshot, *gapList) {
	for range snapshotTries {
		list := s.gaps.list.Load()
		snap := s.db.NewSnapshot()
		if list == nil {
			return snap, nil
		}
		if s.gaps.list.Load() == list {
			return snap, list
		}
		_ = snap.Close() // fails only when closed twice
	}
	return s.db.NewSnapshot(), nil
}

// probeGap adds the run of deleted keys at the start of span to the gap index. It reads the newest state, because a scan's
// snapshot does not show later writes. The caller must have called s.enter. A failed probe only costs performance, so
// errors are ignored.
func (s *Store) probeGap(ctx context.Context, span pebble.KeyRange) {
	known, ok := s.gaps.beginProbe(span.Start, span.End)
	if !ok {
		return
	}
	var end []byte
	defer func() { s.gaps.endProbe(end) }()
	it, err := newIterator(s.db, known, span.Start, span.End)
	if err != nil {
		return
	}
	defer func() { _ = it.Close() }()
	it.probing = true
	if live, err := it.First(ctx, span.Start, span.End, false); err == nil && it.Error() == nil {
		end = it.endOfDeleted(live)
	}
	s.steps.Add(int64(it.steps()))
}
