package kvfsm

import (
	"time"

	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// lookAheadFactor is how far the expiry index is read ahead, as a multiple of the time for which the log has not advanced. The index
// may hold millions of deleted entries, which a shard with frequent writes must not step over again and again.
const lookAheadFactor = 4

// shardState holds everything other than the time that determines the result of ExpiredFinder.Find.
type shardState struct {
	machine  *Machine
	progress uint64
	keep     Retention
}

// idleShard is what an ExpiredFinder knows about a shard that has not changed.
type idleShard struct {
	state shardState
	since time.Time // when the state was first seen
	until uint64    // nothing expires before this time, in microseconds since the Unix epoch
}

// IdleUntil returns a time before which Find has nothing to return. If that is not after now, Find has to be called. Most calls do
// not read storage.
//
// progress is a position in the shard's log that changes after each change of the shard has become visible, including the
// installation of a snapshot. The result holds only while progress and keep stay the same. Some work is due by the monotonic clock,
// so the caller must ask again every few seconds in any case.
func (d *ExpiredFinder) IdleUntil(space storage.Space, m *Machine, now, progress uint64, keep Retention) uint64 {
	if state := (shardState{m, progress, keep}); state != d.idle.state {
		d.idle = idleShard{state: state, since: time.Now()}
		return 0
	}
	// A standby expires keys by the time that it has replayed.
	if m.Site().Fenced || d.expiry.startsOver(now) || d.awaitsAging(m, keep.MinAge) {
		return 0
	}
	if now >= d.idle.until {
		ahead := min(lookAheadFactor*time.Since(d.idle.since), fullExpirySearch)
		d.idle.until = d.nextExpiry(space, now+uint64(ahead.Microseconds()))
		for class := range logentry.RequestClasses {
			d.idle.until = min(d.idle.until, m.requests.indexes[class].nextExpiry(space, keep.of(class)))
		}
	}
	return d.idle.until
}

// awaitsAging reports whether Find would now consider more of the remembered requests old enough to remove. See aging.
func (d *ExpiredFinder) awaitsAging(m *Machine, least time.Duration) bool {
	for class := range d.requests {
		if d.requests[class].awaitsAging(&m.requests.indexes[class], least) {
			return true
		}
	}
	return false
}

// nextExpiry returns the first time in the expiry index from the cursor on, but at most limit. It returns 0 after an error, which is
// left for Find to report.
func (d *ExpiredFinder) nextExpiry(space storage.Space, limit uint64) uint64 {
	next, err := space.Expired(d.expiry.at, d.expiry.key, limit, 1)
	switch {
	case err != nil:
		return 0
	case len(next) > 0:
		return next[0].At
	}
	return limit
}
