package lease

import (
	"math"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// maxLag is by how much a follower with a lease may trail the fastest one on average. Every write pays that.
	maxLag = 10 * time.Millisecond
	// stallTime is the lag at which a single entry keeps a follower from getting a lease.
	stallTime = Duration / 2
	// lagLifetime is how long the average lag counts in a group without writes.
	lagLifetime = 10 * time.Second
	// pauseTime is the lag at which a follower with a lease counts as paused, as a throttled container is. The average hides
	// that, because the writes that wait are few entries. From its second pause on, it gets no lease for a period that doubles
	// from minPenalty to maxPenalty. One pause is forgiven for every forgivingEntries that it acknowledges in time.
	pauseTime              = 3 * maxLag
	minPenalty, maxPenalty = 250 * time.Millisecond, 32 * time.Second
	maxPauses              = 9 // reach maxPenalty
	forgivingEntries       = 500
	// maxFollowers bounds the followers of a term. A group has fewer at a time, so the others have left it.
	maxFollowers = 16
)

// acks implements rule 2 for the leader of one term. Gate.mu protects it.
type acks struct {
	followers []*follower
	newest    uint64 // the highest index that any follower has acknowledged
	passed    uint64 // the highest of which Raft knows that; nothing later is committed
}

// follower is a replica that has acknowledged entries.
type follower struct {
	ack         raftpb.Message // its highest acknowledgement
	passed      uint64         // the highest that Raft has got
	leasedUntil time.Time

	lacks      uint64 // an entry that another follower acknowledged first, or 0
	lacksSince time.Time
	lag        time.Duration // a moving average of how long it has lacked entries
	measuredAt time.Time

	pauses      int // that have delayed writes and are not forgiven
	timely      int // entries since pauses last changed
	deniedUntil time.Time
}

func (f *follower) isSlow(now time.Time) bool {
	stalled := f.lacks != 0 && now.Sub(f.lacksSince) >= stallTime
	lags := f.lag > maxLag && now.Sub(f.measuredAt) < lagLifetime
	return stalled || lags || now.Before(f.deniedUntil)
}

// notePause judges the lag of an entry that a follower with a lease has acknowledged.
func (f *follower) notePause(lag time.Duration, now time.Time) {
	if lag < pauseTime {
		f.timely++
		if f.timely == forgivingEntries {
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

// record notes an acknowledgement, and reports whether Raft may have it now. Otherwise release returns it later.
func (a *acks) record(m *raftpb.Message, now time.Time) bool {
	f := a.find(m.From)
	if f == nil {
		if len(a.followers) >= maxFollowers { // those that still exist acknowledge again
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

// limit returns the last entry that all holders have, and when the lease of the slowest ends.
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
