package standby

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// leaseGrace is how long writes wait for the first lease of a node, instead of failing. It outlasts an election.
const leaseGrace = 10 * time.Second

// writeLease lets a node of a primary with a bound acknowledge writes. When it began, the lineage had no claim, and all
// earlier commits have been uploaded since. It is immutable.
type writeLease struct {
	began  time.Time
	length time.Duration
}

// remaining is not positive once the lease has expired.
func (l *writeLease) remaining(now time.Time) time.Duration {
	if l == nil {
		return 0
	}
	// The monotonic clock stops while the machine is suspended, and the wall clock can be set back.
	return l.length - max(now.Sub(l.began), time.Duration(now.UnixNano()-l.began.UnixNano()))
}

// archiveLease is what one node knows about its right to acknowledge writes under the bound on loss. It is safe for concurrent use.
type archiveLease struct {
	changed base.Notifier // a lease or a suspension has arrived
	wanted  base.Notifier // the node has begun to need a lease

	// Writes read these without a lock. They change under mu.
	bounded   atomic.Bool // writes need a lease
	suspended atomic.Bool
	current   atomic.Pointer[writeLease]

	differs atomic.Pointer[time.Time] // since when the option of this node is not in force

	mu         sync.Mutex // a leaf lock; protects the fields below
	needed     time.Time  // since when this node, in its current role, knows that it needs a lease
	roleBegan  time.Time  // when this node confirmed its current role
	removed    bool       // neither the site nor this node has a bound
	suspension Suspension
}

// boundView is what a view of the site means for the lease.
type boundView struct {
	bounded    bool // the site has a bound, or may have one
	removed    bool
	newRole    bool // the role has changed, or has just been confirmed
	newLineage bool
}

// follow applies a new view.
func (a *archiveLease) follow(v boundView) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if v.newLineage {
		a.current.Store(nil)
		a.suspension = Suspension{}
		a.suspended.Store(false)
	}
	if v.newRole {
		a.roleBegan = time.Now()
	}
	begins := !a.bounded.Load() || v.newRole
	if v.bounded && begins {
		a.needed = time.Now()
	}
	a.bounded.Store(v.bounded)
	a.removed = v.removed
	a.endWithBound()
	if v.bounded && begins {
		a.wanted.Notify()
	}
}

// endWithBound ends the suspension and the lease once the bound is removed, so that a later bound inherits neither. The suspension
// keeps its time, so that this node does not learn of it again. REQUIRES: mu is held.
func (a *archiveLease) endWithBound() {
	if a.removed {
		a.suspension.On = false
		a.suspended.Store(false)
		a.current.Store(nil)
	}
}

// grant extends the lease.
func (a *archiveLease) grant(l *writeLease) {
	now := time.Now()
	a.mu.Lock()
	if l.remaining(now) > a.current.Load().remaining(now) {
		a.current.Store(l)
	}
	a.mu.Unlock()
	a.changed.Notify()
}

// note records a command, unless a later one is known.
func (a *archiveLease) note(command Suspension) {
	a.mu.Lock()
	if command.At > a.suspension.At {
		a.suspension = command
		a.suspended.Store(command.On)
		a.endWithBound()
	}
	a.mu.Unlock()
	a.changed.Notify()
}

// report returns the lease and the suspension.
func (a *archiveLease) report() LeaseReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	return LeaseReport{Remaining: max(a.remaining(), 0), Suspension: a.suspension}
}

// remaining is not positive without a valid lease.
func (a *archiveLease) remaining() time.Duration { return a.current.Load().remaining(time.Now()) }

// holds reports whether the bound lets this node acknowledge a write now.
func (a *archiveLease) holds() bool {
	return !a.bounded.Load() || a.remaining() > 0 || a.suspended.Load()
}

// graceLeft returns how much longer this node may be without its first lease.
func (a *archiveLease) graceLeft() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.current.Load(); l != nil && l.began.After(a.needed) {
		return 0
	}
	return leaseGrace - time.Since(a.needed)
}

// exceeded reports whether the bound makes this node refuse writes.
func (a *archiveLease) exceeded() bool { return !a.holds() && a.graceLeft() <= 0 }

// isNew reports whether the role, or the need for a lease, is younger than the grace period.
func (a *archiveLease) isNew() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.roleBegan) < leaseGrace || time.Since(a.needed) < leaseGrace
}
