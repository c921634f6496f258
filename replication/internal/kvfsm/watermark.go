package kvfsm

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
)

// watermark lets a reader that has found a key absent twice determine whether the key may have existed in between. An absent key
// has no version that would show this. The key can have existed only if some key that was written after the first read has since
// been removed. So it is enough to track the highest version among all removed keys. Removing older keys, or keys that expire
// long after they were written, does not invalidate any reader.
type watermark struct {
	removed atomic.Uint64  // no removed key had a version above this
	lags    [2]lateCommits // the late commits of the current lagPeriod, and those of all earlier periods
	// For queries about one key, removed is split into anyKey, for removals whose keys are unknown, and byKey, by the hash of
	// the key.
	anyKey atomic.Uint64
	byKey  atomic.Pointer[keyMarks] // nil before the first removal
}

// keyMarks holds a watermark for each hash bucket of keys.
type keyMarks struct {
	seed   maphash.Seed
	marks  [4096]atomic.Uint64
	leases atomic.Uint64 // for lease keys: every load removes one, which would soon raise all marks
}

func (k *keyMarks) of(key base.Key) *atomic.Uint64 {
	if base.IsLease(key.Primary) {
		return &k.leases
	}
	return &k.marks[maphash.Comparable(k.seed, key)%uint64(len(k.marks))]
}

// lateCommits summarizes the late commits of a period. A prepared transaction can be applied when the shard's clock is already past
// its version, so its keys become visible later than their version suggests. by is the largest such lag, and until is the clock at
// the latest such commit.
type lateCommits struct {
	by, until uint64
	since     uint64 // the clock at the start of the period
}

// lagPeriod is the length, in microseconds, of the period that one lateCommits value covers. The first late commit after that
// starts a new period, so that one large lag does not keep inflating the watermark for keys that are written later.
const lagPeriod = 60e6

// open initializes the watermark of a shard that was just loaded. Earlier removals are unknown, so it assumes the worst case.
func (w *watermark) open(clock base.Version) {
	w.removed.Store(uint64(clock))
	w.anyKey.Store(uint64(clock))
}

// recordLateCommit records that a transaction's writes were applied with a version that the clock had already passed.
func (w *watermark) recordLateCommit(version, clock base.Version) {
	now, l := uint64(clock), &w.lags[0]
	if now-l.since > lagPeriod {
		w.lags[1].by, w.lags[1].until = max(w.lags[1].by, l.by), l.until
		*l = lateCommits{since: now}
	}
	l.by, l.until = max(l.by, now-uint64(version)), now
}

// remove records the removal of a key that had the given version. A key without a secondary stands for its whole primary.
func (w *watermark) remove(key base.Key, version base.Version) {
	if w.byKey.Load() == nil {
		w.byKey.Store(&keyMarks{seed: maphash.MakeSeed()})
	}
	w.raise(w.byKey.Load().of(key), version)
}

// removeAny is remove for keys that are not known.
func (w *watermark) removeAny(version base.Version) { w.raise(&w.anyKey, version) }

func (w *watermark) raise(mark *atomic.Uint64, version base.Version) {
	newest := uint64(version)
	for _, l := range w.lags {
		newest = max(newest, min(uint64(version)+l.by, l.until))
	}
	mark.Store(max(mark.Load(), newest))
	w.removed.Store(max(w.removed.Load(), newest))
}

// DeleteWatermark is a getter that deletes nothing. It returns the shard's visible clock, as the threshold against which a reader
// later checks for deletions. If reads after this call find a key absent, the key has not been created and removed again as long
// as NewestDeleted, on any replica, does not exceed the returned version.
func (m *Machine) DeleteWatermark() base.Version { return m.VisibleClock() }

// NewestDeleted returns an upper bound for the versions at which the removed keys had been written.
func (m *Machine) NewestDeleted() base.Version { return base.Version(m.watermark.removed.Load()) }

// NewestDeletedOf is NewestDeleted for one key. The removal of other keys rarely raises it.
func (m *Machine) NewestDeletedOf(key base.Key) base.Version {
	newest := m.watermark.anyKey.Load()
	if marks := m.watermark.byKey.Load(); marks != nil {
		newest = max(newest, marks.of(key).Load(), marks.of(base.K(key.Primary, "")).Load())
	}
	return base.Version(newest)
}
