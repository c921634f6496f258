package standby

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// leaseGrace is how long writes wait for a node's first write lease instead of failing. It is longer than an election takes.
const leaseGrace = 10 * time.Second

// writeLease allows a node to acknowledge writes on a primary that has a bound on loss. It certifies that at the time began no
// other site had claimed the lineage, and that all commits from before that time are in the archive. It is immutable.
type writeLease struct {
	began  time.Time
	length time.Duration
}

// remaining returns the time left on the lease. The result is not positive if the lease has expired or l is nil.
func (l *writeLease) remaining(now time.Time) time.Duration {
	if l == nil {
		return 0
	}
	// Use both clocks: the monotonic clock stops while the machine is suspended, and the wall clock can be set back.
	return l.length - max(now.Sub(l.began), time.Duration(now.UnixNano()-l.began.UnixNano()))
}

// archiveLease tracks whether the bound on loss allows this node to acknowledge writes. It holds the node's current writeLease, and
// whether an operator has suspended the bound. It is safe for concurrent use.
type archiveLease struct {
	changed base.Notifier // notified when a lease or a suspension arrives
	wanted  base.Notifier // notified when the node begins to need a lease

	// Writes read these without a lock. They change under mu.
	bounded   atomic.Bool // writes need a lease
	suspended atomic.Bool
	current   atomic.Pointer[writeLease]

	mismatchSince atomic.Pointer[time.Time] // since when this node's Options.MaxLag has differed from the bound in force; nil if it does not

	mu          sync.Mutex // a leaf lock; protects the fields below
	neededSince time.Time  // when this node learned, in its current role, that it needs a lease
	roleBegan   time.Time  // when this node confirmed its current role
	removed     bool       // neither the site's state nor this node's options have a bound
	suspension  Suspension
}

// boundView holds the facts from a new site state that affect the lease.
type boundView struct {
	bounded    bool // the site has a bound, or may have one
	removed    bool
	newRole    bool // the role has changed, or has just been confirmed
	newLineage bool
}

// follow updates the lease after the site's state has changed.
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
		a.neededSince = time.Now()
	}
	a.bounded.Store(v.bounded)
	a.removed = v.removed
	a.clearIfBoundRemoved()
	if v.bounded && begins {
		a.wanted.Notify()
	}
}

// clearIfBoundRemoved clears the suspension and the lease if the bound has been removed, so that a later bound inherits neither. The
// suspension keeps its timestamp, so that this node does not accept the same command again from a peer. REQUIRES: mu is held.
func (a *archiveLease) clearIfBoundRemoved() {
	if a.removed {
		a.suspension.On = false
		a.suspended.Store(false)
		a.current.Store(nil)
	}
}

// grant makes l the current lease if it lasts longer than the current one.
func (a *archiveLease) grant(l *writeLease) {
	now := time.Now()
	a.mu.Lock()
	if l.remaining(now) > a.current.Load().remaining(now) {
		a.current.Store(l)
	}
	a.mu.Unlock()
	a.changed.Notify()
}

// note records a command to suspend or resume the bound, unless a later command is already known.
func (a *archiveLease) note(command Suspension) {
	a.mu.Lock()
	if command.At > a.suspension.At {
		a.suspension = command
		a.suspended.Store(command.On)
		a.clearIfBoundRemoved()
	}
	a.mu.Unlock()
	a.changed.Notify()
}

// report returns the time left on the lease, and the last suspension command.
func (a *archiveLease) report() LeaseReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	return LeaseReport{Remaining: max(a.remaining(), 0), Suspension: a.suspension}
}

// remaining returns the time left on the current lease. The result is not positive if there is no valid lease.
func (a *archiveLease) remaining() time.Duration { return a.current.Load().remaining(time.Now()) }

// allowsWrites reports whether the bound lets this node acknowledge a write now.
func (a *archiveLease) allowsWrites() bool {
	return !a.bounded.Load() || a.remaining() > 0 || a.suspended.Load()
}

// graceLeft returns how much longer writes may wait for this node's first lease. The result is not positive once that lease has
// arrived, or leaseGrace has passed.
func (a *archiveLease) graceLeft() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.current.Load(); l != nil && l.began.After(a.neededSince) {
		return 0
	}
	return leaseGrace - time.Since(a.neededSince)
}

// exceeded reports whether the bound makes this node refuse writes.
func (a *archiveLease) exceeded() bool { return !a.allowsWrites() && a.graceLeft() <= 0 }

// isNew reports whether this node confirmed its role, or began to need a lease, less than leaseGrace ago.
func (a *archiveLease) isNew() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.roleBegan) < leaseGrace || time.Since(a.neededSince) < leaseGrace
}
