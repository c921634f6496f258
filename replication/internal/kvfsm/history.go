package kvfsm

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// history records the changes of a shard that fall into watched ranges. The ranges are stored in the shard's meta space and are
// changed only by commands, so all replicas have the same history.
type history struct {
	watched atomic.Pointer[[]WatchedRange] // nil if there are none; a list is never changed
	newest  atomic.Uint64                  // version of the newest change, or a later one
	dropped atomic.Uint64                  // see Machine.Dropped
	puts    atomic.Pointer[putFilter]      // nil until a range has KeysOnly
}

// WatchedRange is a range whose changes are recorded. The history has all its changes with versions above Since. The range
// expires at Until, unless a watch renews it.
type WatchedRange struct {
	Range        base.Range
	Since, Until base.Version // by the clock of the shard
	KeysOnly     bool         // see puts.go
	Previous     bool         // see previous.go; never with KeysOnly
}

// maxWatchedRanges bounds the ranges with which each write is compared. Two more can exist: a range that covers the whole shard,
// which absorbs all further watches, and the feed. The limit applies separately to each rangeClass. Once a class has
// narrowRanges ranges, new ones are widened, see widened.
const (
	maxWatchedRanges = 64
	narrowRanges     = 16
)

func watchedKey() []byte { return []byte("watched") }

// rangeClass says what is recorded for a range. The numbers are part of the format. The format version of a stored list is
// watchedVersion plus the highest class in the list.
type rangeClass byte

const (
	fullClass rangeClass = iota
	keysOnlyClass
	previousClass

	watchedVersion = 1 // of a list in which all ranges have fullClass
)

func (w WatchedRange) class() rangeClass {
	switch {
	case w.KeysOnly:
		return keysOnlyClass
	case w.Previous:
		return previousClass
	}
	return fullClass
}

func versionOfWatched(list []WatchedRange) byte {
	highest := fullClass
	for _, w := range list {
		highest = max(highest, w.class())
	}
	return watchedVersion + byte(highest)
}

func (w WatchedRange) hasKeysOnly() bool { return w.KeysOnly }

func (h *history) list() []WatchedRange {
	if list := h.watched.Load(); list != nil {
		return *list
	}
	return nil
}

// split returns copies of the ranges that have the given class, and of all other ranges.
func (h *history) split(class rangeClass) (same, others []WatchedRange) {
	for _, w := range h.list() {
		if w.class() == class {
			same = append(same, w)
		} else {
			others = append(others, w)
		}
	}
	return same, others
}

// set replaces the list in memory. Readers see the new list before its batch is applied, see Machine.KeptSince.
func (h *history) set(list []WatchedRange) {
	if len(list) == 0 {
		h.watched.Store(nil)
		return
	}
	h.watched.Store(&list)
}

// load reads the list of a shard.
func (h *history) load(from source, clock base.Version) error {
	// The version of the newest change is unknown, so use the clock. A value that is too high only costs a watch a needless
	// read. The store is deferred because the sweeper must see the list first.
	defer h.newest.Store(uint64(clock))
	h.dropped.Store(uint64(clock))
	var list []WatchedRange
	buf, found, err := from.Value(storage.KindMeta, watchedKey())
	if err == nil && found {
		list, err = decodeWatched(buf)
	}
	if h.puts.Load() != nil || slices.ContainsFunc(list, WatchedRange.hasKeysOnly) {
		h.puts.Store(&putFilter{floor: clock})
	}
	h.set(list)
	return err
}

// appendWatched appends version u8 | count, ranges: start key, end key, since u64, until u64, [class u8, from version 2 on].
func appendWatched(buf []byte, list []WatchedRange) []byte {
	version := versionOfWatched(list)
	return wire.AppendList(append(buf, version), list, func(buf []byte, w WatchedRange) []byte {
		buf = logentry.AppendKey(logentry.AppendKey(buf, w.Range.Start), w.Range.End)
		buf = logentry.AppendVersion(logentry.AppendVersion(buf, w.Since), w.Until)
		if version > watchedVersion {
			return append(buf, byte(w.class()))
		}
		return buf
	})
}

func decodeWatched(buf []byte) ([]WatchedRange, error) {
	r := wire.NewReader(buf)
	version := r.Byte()
	list := wire.ReadList(r, 3*(maxWatchedRanges+2), 20, func(r *wire.Reader) WatchedRange {
		w := WatchedRange{
			Range: base.Range{Start: logentry.DecodeKey(r), End: logentry.DecodeKey(r)},
			Since: base.Version(r.Uint64()), Until: base.Version(r.Uint64()),
		}
		if version > watchedVersion {
			class := rangeClass(r.Byte())
			if class > previousClass {
				r.Fail("class %d", class)
			}
			w.KeysOnly, w.Previous = class == keysOnlyClass, class == previousClass
		}
		return w
	})
	if expected := versionOfWatched(list); r.Err() == nil && version != expected {
		r.Fail("version %d, expected %d", version, expected)
	}
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: watched ranges: %w", base.ErrCorrupt, err)
	}
	return list, nil
}

// recordChange writes a change into the history if its key is in a watched range.
func (m *Machine) recordChange(b *storage.Batch, c storage.Change) {
	if slices.ContainsFunc(m.history.list(), func(w WatchedRange) bool { return !w.KeysOnly && w.Range.Contains(c.Key) }) {
		m.history.add(b, m.shard, &c)
	} else if c.Kind == base.EventPut {
		m.notePutKey(b, c.Key, c.Version)
	}
}

func (h *history) add(b *storage.Batch, shard base.ShardID, c *storage.Change) {
	b.PutChange(shard, c)
	h.puts.Load().add(c)
	h.newest.Store(max(h.newest.Load(), uint64(c.Version)))
}

// keep makes the shard record the changes in a range until a given time. A range inside a wider one gets its own entry, which
// inherits the wider range's history. Otherwise a long-lived watch of one key would keep renewing the wide range that a brief
// watch of all keys had created.
func (m *Machine) keep(b *storage.Batch, cmd *logentry.Command, res *logentry.Result) {
	res.Version = m.tick(cmd.Stamp)
	next := WatchedRange{Range: cmd.Range, Since: res.Version, Until: cmd.Step.At, Previous: cmd.Step.Kind == logentry.StepKeepPrevious}
	list, others := m.history.split(next.class())
	cover := narrowestCover(list, next.Range)
	if len(list) >= narrowRanges && !next.isFeed() {
		next.Range = widened(list, next.Range)
	}
	if cover != nil && (next.Range.Covers(cover.Range) || !cover.Range.Covers(next.Range)) {
		cover.Until = max(cover.Until, next.Until)
	} else {
		if since, _, kept := m.KeptFor(next.Range, next.Previous); kept {
			next.Since = since
		}
		list = append(list, next)
	}
	m.saveWatched(b, append(list, others...))
}

// narrowestCover returns an entry that covers r and contains no narrower entry that also does. It returns nil if none covers r.
func narrowestCover(list []WatchedRange, r base.Range) (cover *WatchedRange) {
	for i, w := range list {
		if w.serves(r) && (cover == nil || cover.Range.Covers(w.Range)) {
			cover = &list[i]
		}
	}
	return cover
}

// widened returns a range that covers r, and probably also the ranges that will be watched next. When thousands of clients watch
// one key each, the keys often share their primary or a prefix of it.
func widened(list []WatchedRange, r base.Range) base.Range {
	if len(list) >= maxWatchedRanges {
		return base.All()
	}
	own, single := r.SinglePrimary()
	if !single {
		return r
	}
	shared := 0
	for _, w := range list {
		other, single := w.Range.SinglePrimary()
		if single && other == own {
			return base.Primary(own)
		}
		if single {
			shared = max(shared, sharedPrefix(own, other))
		}
	}
	if shared == 0 {
		return r
	}
	return base.PrimaryPrefix(own[:shared])
}

func sharedPrefix(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// trim removes the history up to the version to, and the ranges that have expired because no watch renewed them.
func (m *Machine) trim(b *storage.Batch, to, now base.Version) {
	b.TrimChanges(m.shard, to)
	list := slices.DeleteFunc(slices.Clone(m.history.list()), func(w WatchedRange) bool { return w.Until < now })
	if len(list) < len(m.history.list()) {
		m.history.dropped.Store(uint64(max(now, m.Clock())) + 1)
	}
	for i := range list {
		list[i].Since = max(list[i].Since, to)
	}
	m.saveWatched(b, list)
}

func (m *Machine) saveWatched(b *storage.Batch, list []WatchedRange) {
	m.history.set(list)
	if len(list) == 0 {
		b.Unset(m.shard, storage.KindMeta, watchedKey())
		return
	}
	b.Set(m.shard, storage.KindMeta, watchedKey(), appendWatched(nil, list))
}

// Watched returns the ranges whose changes are recorded. The list must not be changed.
func (m *Machine) Watched() []WatchedRange { return m.history.list() }

// KeptSince returns the version after which the history of r is complete, and the time until which r will be recorded. kept is
// false if r is not recorded. A reader must call it after reading the history: a trim shows here before it is visible in
// storage, so the reader cannot miss it.
func (m *Machine) KeptSince(r base.Range) (since, until base.Version, kept bool) {
	return m.KeptFor(r, false)
}

// KeptFor is KeptSince for a watch that may need previous records.
func (m *Machine) KeptFor(r base.Range, previous bool) (since, until base.Version, kept bool) {
	for _, w := range m.history.list() {
		lacksPrevious := previous && !w.Previous
		if !w.serves(r) || lacksPrevious {
			continue
		}
		if !kept || w.Since < since {
			since = w.Since
		}
		until, kept = max(until, w.Until), true
	}
	return since, until, kept
}

// TrimmedTo returns a version up to which changes may have been removed from the history; 0 if no range is watched.
func (m *Machine) TrimmedTo() (to base.Version) {
	for i, w := range m.history.list() {
		if i == 0 || w.Since < to {
			to = w.Since
		}
	}
	return to
}

// UnneededTo returns a version up to which no reader needs the history. That is TrimmedTo, or 0 if a range has KeysOnly. Such a
// range may have replaced narrower ones, whose write marks are older than its Since.
func (m *Machine) UnneededTo() base.Version {
	trimmed := m.TrimmedTo() // read first, so that the check below sees every range that TrimmedTo saw
	if slices.ContainsFunc(m.history.list(), WatchedRange.hasKeysOnly) {
		return 0
	}
	return trimmed
}

// HistoryStart returns the version after which the history counts toward its size. Removed changes take space until they are compacted.
func (m *Machine) HistoryStart() base.Version {
	if unneeded := m.UnneededTo(); unneeded != 0 || m.history.list() == nil {
		return unneeded
	}
	first, err := m.store.FirstChange(m.shard)
	if err != nil || first == 0 { // the next read or write of the store reports the error
		return m.TrimmedTo()
	}
	return first - 1
}

// Changed returns an upper bound for the versions of all changes in the history.
func (m *Machine) Changed() base.Version { return base.Version(m.history.newest.Load()) }

// Dropped returns the first version whose changes may be missing because of the most recent removal of a watched range, or a
// higher version. After a jump of the clock, even ranges that are still being watched expire and are removed.
func (m *Machine) Dropped() base.Version { return base.Version(m.history.dropped.Load()) }

// Resolved returns the version up to which the history is complete: every change that is added later has a higher version. The
// result depends only on the applied entries, so any replica may be asked.
func (m *Machine) Resolved() base.Version {
	clock := m.VisibleClock() // before the locks: GroupMachine.Publish writes them in the other order
	if m.locks.count.Load() == 0 {
		return clock
	}
	v := &m.locks.visible
	v.RLock()
	defer v.RUnlock()
	for _, t := range v.byTxn {
		if len(preparedWrites(t.cmd)) > 0 || holdsRequest(t.cmd) { // its writes and its request ID will get at least the version of the prepare
			clock = min(clock, t.cmd.Step.At-1)
		}
	}
	return clock
}
