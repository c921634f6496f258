package kvfsm

import (
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// For a watched range with KeysOnly set, the history records which keys were put, without their values. That is enough to check a
// base.WriteMark. Such ranges cannot serve watches, and the ranges of watches cannot serve write marks.

// putFilter avoids most reads of the history. It is a Bloom filter of primaries that stores the version of the newest put in place
// of each bit. It may differ between replicas, but has no false negatives.
type putFilter struct {
	floor  base.Version // the filter knows the puts after this version
	newest [1 << putFilterBits]atomic.Uint64
}

const putFilterBits = 12

func (f *putFilter) entries(primary string) [2]*atomic.Uint64 {
	hash := xxhash.Sum64String(primary) // use the high bits, because the low bits may be the same for the whole shard
	return [2]*atomic.Uint64{&f.newest[hash>>(64-putFilterBits)], &f.newest[hash<<putFilterBits>>(64-putFilterBits)]}
}

func (f *putFilter) add(c *storage.Change) {
	if f == nil || !c.IsPut() {
		return
	}
	for _, newest := range f.entries(c.Key.Primary) {
		newest.Store(max(newest.Load(), uint64(c.Version)))
	}
}

// recordsKey reports whether a range with KeysOnly set contains the key.
func (h *history) recordsKey(key base.Key) bool {
	return h.puts.Load() != nil && slices.ContainsFunc(h.list(), func(w WatchedRange) bool { return w.KeysOnly && w.Range.Contains(key) })
}

// notePutKey records the key of a put for write marks. Watches do not see such an entry.
func (m *Machine) notePutKey(b *storage.Batch, key base.Key, version base.Version) {
	if m.history.recordsKey(key) {
		m.history.add(b, m.shard, &storage.Change{Kind: storage.ChangePutKey, Version: version, Key: key})
	}
}

// keepKeys is keep for a range with KeysOnly.
func (m *Machine) keepKeys(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) {
	res.Version = m.tick(cmd.Stamp)
	if m.history.puts.Load() == nil {
		m.history.puts.Store(&putFilter{floor: res.Version})
	}
	keyed, others := m.history.split(keysOnlyClass)
	next := WatchedRange{Range: cmd.Range, Since: res.Version, Until: cmd.Step.At, KeysOnly: true}
	if len(keyed) >= narrowRanges {
		next.Range = widened(keyed, next.Range)
	}
	keyed = slices.DeleteFunc(keyed, func(w WatchedRange) bool {
		replaced := next.Range.Covers(w.Range)
		if replaced {
			next.Until = max(next.Until, w.Until)
		}
		if w.Range == next.Range {
			next.Since = w.Since
		}
		return replaced
	})
	m.saveWatched(b, append(append(others, keyed...), next))
}

// KeysKeptUntil returns the time until which the shard records the puts in r. It returns 0 unless the recording started at or
// before the version begun.
func (m *Machine) KeysKeptUntil(r base.Range, begun base.Version) (until base.Version) {
	for _, w := range m.history.list() {
		if w.KeysOnly && w.Since <= begun && w.Until > until && w.Range.Covers(r) {
			until = w.Until
		}
	}
	return until
}

// mayHavePuts is false if the history has no put of a primary after a version.
func (m *Machine) mayHavePuts(primary string, since base.Version) bool {
	if f := m.history.puts.Load(); f != nil && f.floor <= since {
		newest := f.entries(primary)
		return base.Version(min(newest[0].Load(), newest[1].Load())) > since
	}
	return m.Changed() > since
}

// putsPage is how many entries of the history Puts holds in memory. It checks its context after each page.
const putsPage = 1000

// Puts yields the keys and versions of the puts of some primaries after a position. It reads the history at most once, from
// storage and not from a batch. Any goroutine may call it.
func (m *Machine) Puts(ctx context.Context, primaries []string, after base.Position) iter.Seq2[storage.Change, error] {
	return func(yield func(storage.Change, error) bool) {
		var wanted storage.PrimarySet
		for _, primary := range primaries {
			if m.mayHavePuts(primary, after.Before()) {
				wanted.Add(primary)
			}
		}
		if wanted.Len() == 0 {
			return
		}
		req := storage.ChangeRequest{
			Shard: m.shard, After: after, To: math.MaxInt64, PutKeys: true, MaxItems: putsPage, MaxSkipped: 10 * putsPage,
			Range: base.All(), Primaries: &wanted,
		}
		var page []storage.Change
		for req.After != (base.Position{Version: req.To}) {
			var err error
			page, req.After, err = m.store.Changes(page[:0], req)
			if err == nil && ctx.Err() != nil {
				err = base.ContextEndedError(ctx)
			}
			if err != nil {
				yield(storage.Change{}, err)
				return
			}
			for i := range page {
				if !yield(page[i], nil) {
					return
				}
			}
		}
	}
}

// PutSince reports whether the history has a put that invalidates one of the reads. It considers only reads for which
// ChecksHistory is true, each of which lies within one primary. Any goroutine may call it.
func (m *Machine) PutSince(ctx context.Context, reads []logentry.RangeRead) (bool, error) {
	suspects, oldest := map[string][]logentry.RangeRead{}, base.Version(math.MaxInt64)
	for _, read := range reads {
		primary := read.Range.Start.Primary
		if read.ChecksHistory() && m.mayHavePuts(primary, read.Since) {
			suspects[primary] = append(suspects[primary], read)
			oldest = min(oldest, read.Since)
		}
	}
	if len(suspects) == 0 {
		return false, nil
	}
	for put, err := range m.Puts(ctx, slices.Collect(maps.Keys(suspects)), base.Position{Version: oldest}) {
		if err != nil {
			return false, err
		}
		rulesOut := func(read logentry.RangeRead) bool { return put.Version > read.Since && read.Range.Contains(put.Key) }
		if slices.ContainsFunc(suspects[put.Key.Primary], rulesOut) {
			return true, nil
		}
	}
	return false, nil
}

// ResolvedIn is Resolved for the keys of a range.
func (m *Machine) ResolvedIn(r base.Range) base.Version {
	clock := m.VisibleClock() // before the locks, as in Resolved
	for _, t := range m.WriteLocks() {
		if t.WritesIn(r) {
			clock = min(clock, t.locks.cmd.Step.At-1)
		}
	}
	return clock
}
