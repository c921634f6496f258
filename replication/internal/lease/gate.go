package lease

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// maxDelayed bounds the delayed messages of later terms. A new leader sends few before it gets a response, and repeats
	// those that are dropped.
	maxDelayed = 16
	// resumeDelay is how long a suspension outlasts Resume. Raft may take an election timeout for a transfer that it has accepted.
	resumeDelay = 500 * time.Millisecond
)

// Gate filters the incoming Raft messages of one replica, and delays those that would break the rules in the package comment. It is
// safe for concurrent use.
type Gate struct {
	keeper  *Keeper
	replica uint64
	stored  StoredLog

	mu   sync.Mutex // protects the fields below
	term *term      // the latest term that is known to have a leader

	promisedTerm  uint64
	promisedUntil time.Time
	delayed       []raftpb.Message // messages of terms after promisedTerm

	activeUntil time.Time // when the last lease that this replica has requested or granted expires
	suspensions int
	resumeAt    time.Time

	timer  *time.Timer // calls Keeper.wake
	wakeAt time.Time   // zero if the timer is not set
}

// term is what a Gate knows of one Raft term.
type term struct {
	number   uint64
	ended    atomic.Bool
	acks     acks     // used if the replica leads
	received received // used if it follows
}

// Promise makes a voter promise a lease to the leader of a term: for Duration, it will help no later term to commit (rule 1). It
// reports whether the promise was made. The caller must have checked that the replica has not voted in a later term.
func (g *Gate) Promise(term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.promise(term, time.Now())
}

func (g *Gate) promise(term uint64, now time.Time) bool {
	if g.term.number != term || g.promisedTerm != term && now.Before(g.promisedUntil) {
		return false
	}
	g.promisedTerm = term
	g.promisedUntil = now.Add(Duration)
	return true
}

// Grant makes the leader of a term follow rules 1 and 2 for a follower, and reports whether that follower has a lease. A follower that
// lacks entries which may be committed already gets the lease only with a later request.
func (g *Gate) Grant(term, replica uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	f := g.term.acks.find(replica)
	if f == nil || f.isSlow(now) || g.suspended(now) || !g.promise(term, now) {
		return false
	}
	g.activeUntil = g.promisedUntil
	if g.keeper.faults.CommitWithoutHolders {
		return true
	}
	f.leasedUntil = g.promisedUntil
	return f.ack.LogIndex >= g.term.acks.passed
}

// Suspend keeps a leader from requesting and granting leases until shortly after Resume. It returns how long the existing leases last.
func (g *Gate) Suspend() (remaining time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.suspensions++
	return max(time.Until(g.activeUntil), 0)
}

// Resume undoes one call of Suspend.
func (g *Gate) Resume() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.suspensions--
	g.resumeAt = time.Now().Add(resumeDelay)
}

func (g *Gate) suspended(now time.Time) bool { return g.suspensions > 0 || now.Before(g.resumeAt) }

// admit reports whether a message may be passed to Raft now. It also appends to released the delayed acknowledgements that need not
// wait any longer. REQUIRES: g.mu is held.
func (g *Gate) admit(m *raftpb.Message, now time.Time, released *[]raftpb.Message) bool {
	if m.Term > g.term.number {
		g.term.ended.Store(true)
		g.term = &term{number: m.Term}
	}
	promised := now.Before(g.promisedUntil)
	switch {
	case !replicates(m):
		return true
	case promised && m.Term > g.promisedTerm && !g.keeper.faults.HelpLaterTerms:
		if len(g.delayed) < maxDelayed {
			g.delayed = append(g.delayed, *m)
		}
		g.wakeBy(g.promisedUntil)
		return false
	case m.Term < g.term.number:
		// Raft may not know yet that its term has ended, and would commit entries that the followers with leases lack.
		return !promised || m.Type != raftpb.ReplicateResp
	case m.Type == raftpb.Replicate:
		if !g.keeper.faults.IgnoreReceived {
			g.term.received.note(m.Entries, now)
		}
		return true
	case m.Reject:
		return true
	}
	passes := g.term.acks.record(m, now)
	g.wakeBy(g.term.acks.release(now, released))
	return passes
}

// wakeBy sets the timer so that takeDue is called no later than at. It does nothing if at is zero. REQUIRES: g.mu is held.
func (g *Gate) wakeBy(at time.Time) {
	if at.IsZero() || !g.wakeAt.IsZero() && !g.wakeAt.After(at) {
		return
	}
	g.wakeAt = at
	if g.timer == nil {
		g.timer = time.AfterFunc(time.Until(at), func() { g.keeper.wake(g) })
	} else {
		g.timer.Reset(time.Until(at))
	}
}

// takeDue returns the delayed messages that may be passed to Raft now.
func (g *Gate) takeDue() (due []raftpb.Message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	delayed := g.delayed
	g.delayed = nil
	g.wakeAt = time.Time{}
	g.wakeBy(g.term.acks.release(now, &due))
	for i := range delayed {
		if g.admit(&delayed[i], now, &due) {
			due = append(due, delayed[i])
		}
	}
	return due
}

// close ends the lease of the replica and stops the timer.
func (g *Gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.term.ended.Store(true)
	g.delayed = nil
	if g.timer != nil {
		g.timer.Stop()
	}
}
