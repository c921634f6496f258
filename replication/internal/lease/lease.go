package lease

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// Duration is how long a promise lasts, and so how long writes may wait after a failure. It is part of the protocol:
	// all nodes must agree on it.
	Duration = 100 * time.Millisecond
	// usable is how long the holder relies on a promise. The margin allows for a clock that is 10% slower than the others.
	usable = Duration * 9 / 10
	// MaxRoundTrip is the round-trip time to its leader beyond which a follower must not request a lease, since every write would
	// wait for that follower. The availability zones of one region are closer than that.
	MaxRoundTrip = 5 * time.Millisecond
)

// Lease is the holder's side of a lease. It is created before the request is sent, and may be used after Granted. It is
// safe for concurrent use.
type Lease struct {
	gate      *Gate
	term      *term
	leads     bool
	requested time.Time
}

// RequestAsLeader begins a request by the leader of a term. It returns nil if the replica cannot have a lease now.
func (g *Gate) RequestAsLeader(term uint64) *Lease { return g.request(term, true) }

// RequestAsFollower is RequestAsLeader for a follower that has applied its log up to an index.
func (g *Gate) RequestAsFollower(term, applied uint64) *Lease {
	if term <= g.stored.Term && applied < g.stored.LastIndex {
		return nil // an earlier process has acknowledged entries that this gate has not seen
	}
	return g.request(term, false)
}

func (g *Gate) request(term uint64, leads bool) *Lease {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.term.number != term || leads && g.suspended(now) || g.keeper.retired.Load() {
		return nil
	}
	g.activeUntil = now.Add(Duration)
	return &Lease{gate: g, term: g.term, leads: leads, requested: now}
}

// Granted prepares the lease for use, once a quorum has promised it.
func (l *Lease) Granted() {
	if l.leads {
		return
	}
	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()
	l.term.received.trackKeys(time.Now())
}

// Leads reports whether the holder is the leader.
func (l *Lease) Leads() bool { return l.leads }

// Remaining returns how long the lease is still valid. The result is zero or negative if it has expired.
func (l *Lease) Remaining(now time.Time) time.Duration {
	if l.term.ended.Load() {
		return 0
	}
	// The monotonic clock stops while the machine is suspended, and the wall clock can be set back.
	age := max(now.Sub(l.requested), time.Duration(now.UnixNano()-l.requested.UnixNano()))
	return usable - age + time.Duration(float64(age)*l.gate.keeper.faults.ClockLoss)
}

// Needed returns the index of the entry that a follower must have applied before it reads a key, or any key if key is nil.
func (l *Lease) Needed(key *base.Key) uint64 {
	r := &l.term.received
	if key == nil {
		return r.newest.Load()
	}
	return max(r.anyKey.Load(), r.byKey.of(*key).Load())
}
