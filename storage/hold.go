package storage

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// holdSublevels is the number of sublevels at which L0 is compacted however small it is, because a scan seeks in each sublevel.
	holdSublevels = 16
	// holdMemTables is how many memtables of data make L0 worth compacting.
	holdMemTables = 3
	// maxHold limits how long compactions are postponed, because the hold also applies to the other levels.
	maxHold = time.Minute
)

// l0Hold postpones (holds) compactions while the engine's level 0 (L0) contains little data. A compaction of L0 rewrites the whole
// level below it, which is wasteful for a few small flushes. Regrouping, log truncation and snapshot transfers cause many such
// flushes. Only the maintenance goroutine uses it.
type l0Hold struct {
	since time.Time // when L0 came within one sublevel of being compacted; zero if it has fewer sublevels
	// extra is how many sublevels L0 has because of the hold. They are not a sign that compactions lag.
	extra int32
}

// update reports whether compactions should be postponed. It always returns false if allowed is false.
func (h *l0Hold) update(now time.Time, levels []pebble.LevelMetrics, memTableBytes int64, allowed bool) (hold bool) {
	l0 := &levels[0]
	// The hold starts one sublevel early, because the engine would schedule the compaction before update sees the next flush.
	if l0.Sublevels < compactSublevels-1 {
		*h = l0Hold{}
		return false
	}
	if h.since.IsZero() {
		h.since = now
	}
	below := baseLevelBytes(levels)
	thin := below >= memTableBytes && l0.AggregateSize() < min(holdMemTables*memTableBytes, below)
	hold = allowed && thin && l0.Sublevels < holdSublevels && now.Sub(h.since) < maxHold
	if over := max(l0.Sublevels-compactSublevels, 0); hold || over < h.extra {
		h.extra = over
	}
	return hold
}

// baseLevelBytes returns the size of the first level below L0 that has data.
func baseLevelBytes(levels []pebble.LevelMetrics) int64 {
	for i := 1; i < len(levels); i++ {
		if size := levels[i].AggregateSize(); size > 0 {
			return size
		}
	}
	return 0
}
