package lease

import (
	"math"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// maxLag is how far a follower with a lease may trail the fastest follower on average. Every write is delayed by that lag.
	maxLag = 10 * time.Millisecond
	// stallTime is the lag of a single entry at which a follower gets no lease.
	stallTime = Duration / 2
	// lagLifetime is how long the average lag stays valid in a group without writes.
	lagLifetime = 10 * time.Second
	// pauseTime is the lag at which a follower with a lease counts as having paused, as a throttled container does. The average hides
	// such pauses, because the writes that wait form only a few entries. From its second pause on, a follower gets no lease for a period
	// that doubles from minPenalty to maxPenalty. One pause is forgiven whenever it has acknowledged entriesToForgivePause entries
	// in time.
	pauseTime              = 3 * maxLag
	minPenalty, maxPenalty = 250 * time.Millisecond, 32 * time.Second
	maxPauses              = 9 // the number of pauses at which the penalty reaches maxPenalty
	entriesToForgivePause  = 500
	// maxFollowers bounds the followers that are tracked in a term. A group never has that many at once, so the others have left it.
	maxFollowers = 16
)

// acks implements rule 2 of the package comment for the leader of one term: it delays acknowledgements, so that the leader commits no
// entry that a follower with a lease lacks. Gate.mu protects it.
type acks struct {
	followers []*follower
	newest    uint64 // the highest index that any follower has acknowledged
	passed    uint64 // the highest acknowledged index that was passed to Raft; nothing later is committed
}

// follower is a replica that has acknowledged entries.
type follower struct {
	ack         raftpb.Message // its highest acknowledgement
	passed      uint64         // the highest of its acknowledgements that was passed to Raft
	leasedUntil time.Time

	lacks      uint64 // an entry that another follower has acknowledged and this one has not, or 0
	lacksSince time.Time
	lag        time.Duration // a moving average of how long it has lacked entries
	measuredAt time.Time

	pauses      int // pauses that have delayed writes and are not forgiven yet
	timely      int // entries acknowledged in time since pauses last changed
	deniedUntil time.Time
}

func (f *follower) isSlow(now time.Time) bool {
	stalled := f.lacks != 0 && now.Sub(f.lacksSince) >= stallTime
	lags := f.lag > maxLag && now.Sub(f.measuredAt) < lagLifetime
	return stalled || lags || now.Before(f.deniedUntil)
}

// notePause updates the count of pauses and the penalty, given the lag of an entry that a follower with a lease has acknowledged.
func (f *follower) notePause(lag time.Duration, now time.Time) {
	if lag < pauseTime {
		f.timely++
		if f.timely == entriesToForgivePause {
			f.pauses, f.timely = max(f.pauses-1, 0), 0
		}
		return
	}
	f.pauses, f.timely = min(f.pauses+1, maxPauses), 0
	if f.pauses > 1 {
		f.deniedUntil = now.Add(backoff.Delay(minPenalty, maxPenalty, f.pauses-2))
	}
}

// advance records a higher acknowledgement.
func (f *follower) advance(m *raftpb.Message, now time.Time) {
	f.ack = *m
	if m.LogIndex < f.lacks {
		return
	}
	var lag time.Duration
	if f.lacks != 0 {
		lag = min(now.Sub(f.lacksSince), stallTime)
	}
	if now.Add(-lag).Before(f.leasedUntil) {
		f.notePause(lag, now)
	}
	f.lag += (lag - f.lag) / 8
	f.measuredAt = now
	f.lacks = 0
}

func (a *acks) find(replica uint64) *follower {
	for _, f := range a.followers {
		if f.ack.From == replica {
			return f
		}
	}
	return nil
}

// record notes an acknowledgement, and reports whether it may be passed to Raft now. Otherwise release returns it later.
func (a *acks) record(m *raftpb.Message, now time.Time) bool {
	f := a.find(m.From)
	if f == nil {
		if len(a.followers) >= maxFollowers { // followers that still exist are added again by their next acknowledgement
			a.followers = slices.DeleteFunc(a.followers, func(f *follower) bool { return !now.Before(f.leasedUntil) })
		}
		f = &follower{ack: *m}
		a.followers = append(a.followers, f)
	}
	if m.LogIndex > f.ack.LogIndex {
		f.advance(m, now)
	}
	a.newest = max(a.newest, m.LogIndex)
	for _, other := range a.followers {
		if other.lacks == 0 && other.ack.LogIndex < a.newest {
			other.lacks = a.newest
			other.lacksSince = now
		}
	}
	if limit, _ := a.limit(now); m.LogIndex > max(limit, f.passed) {
		return false
	}
	a.pass(f, m.LogIndex)
	return true
}

func (a *acks) pass(f *follower, index uint64) {
	f.passed = max(f.passed, index)
	a.passed = max(a.passed, index)
}

// limit returns the last entry that all followers with a lease have, and when the lease of the slowest of them expires.
func (a *acks) limit(now time.Time) (index uint64, until time.Time) {
	index = math.MaxUint64
	for _, f := range a.followers {
		if f.ack.LogIndex < index && now.Before(f.leasedUntil) {
			index, until = f.ack.LogIndex, f.leasedUntil
		}
	}
	return index, until
}

// release appends the delayed acknowledgements to out, lowered to the limit. If any remain, it returns when to call it again.
func (a *acks) release(now time.Time, out *[]raftpb.Message) (again time.Time) {
	limit, until := a.limit(now)
	for _, f := range a.followers {
		if index := min(f.ack.LogIndex, limit); index > f.passed {
			ack := f.ack
			ack.LogIndex = index
			*out = append(*out, ack)
			a.pass(f, index)
		}
		if f.ack.LogIndex > f.passed {
			again = until
		}
	}
	return again
}
