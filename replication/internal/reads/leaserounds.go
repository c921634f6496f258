package reads

import (
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/replication/internal/lease"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// leaseVoters is the number of voters that a group must have for its followers to get leases, because a follower and its leader are
// then a quorum. It is also the minimum for a leader's lease: in a smaller group, one membership change could leave a single voter,
// which commits without any message that a lease could delay.
const leaseVoters = 3

// groupLease is the state of a group's read leases on this node.
type groupLease struct {
	held     atomic.Pointer[heldLease]
	wanted   atomic.Bool  // the next round is to request a lease
	missedAt atomic.Int64 // when a read last found no lease, in Unix nanoseconds
}

// heldLease is a lease that a successful round has obtained.
type heldLease struct {
	*lease.Lease
	replica  *GroupReplica
	applied  uint64 // Group.AppliedIndex at the end of the round, which includes Raft's own entries
	renewing atomic.Bool
}

// leaseRequest is the lease that a round asks for, if any. The round's check cancels it unless every node that confirms the leader
// also promises the lease.
type leaseRequest struct{ lease *lease.Lease }

func (q *leaseRequest) pending() bool { return q != nil && q.lease != nil }

func (q *leaseRequest) cancel() {
	if q != nil {
		q.lease = nil
	}
}

// noteMiss records a read that found no lease. Only frequent reads request a lease, since a lease delays writes after a failure.
func (g *Group) noteMiss(now time.Time) {
	previous := g.lease.missedAt.Swap(now.UnixNano())
	if now.UnixNano()-previous < int64(lease.Duration) {
		g.lease.wanted.Store(true)
	}
}

// renewLease starts a round that requests a lease, and does not wait for it.
func (g *Group) renewLease() {
	g.lease.wanted.Store(true)
	if _, mustStart := g.joinRound(); mustStart {
		g.node.startRounds(g)
	}
}

// requestLease returns the lease that a new round is to ask for, or nil. It must be called before the voters are looked up, so that
// SuspendLeases waits for every lease that depends on the old set of voters.
func (g *Group) requestLease(r *GroupReplica, leader, term uint64) *lease.Lease {
	n := g.node
	if !g.lease.wanted.Swap(false) || !n.Finalized() {
		return nil
	}
	gate := n.Engine.LeaseGate(g.ID)
	switch {
	case gate == nil:
		return nil
	case leader == r.ID:
		return gate.RequestAsLeader(term)
	case n.peer(g.NodeOf(leader)).trips.Fastest() > lease.MaxRoundTrip:
		return nil
	}
	return gate.RequestAsFollower(term, n.Engine.LastApplied(g.ID))
}

// holdLease makes the lease of a successful round, if it has one, available to readers. REQUIRES: the replica has applied the entries
// that the round waited for.
func (g *Group) holdLease(round *round, r *GroupReplica) {
	if l := round.request.lease; l != nil {
		l.Granted()
		g.lease.held.Store(&heldLease{Lease: l, replica: r, applied: g.AppliedIndex(r)})
	}
}

// promiseLease responds to a leader's request for a lease.
func (n *Node) promiseLease(q transport.ReadIndexQuery) bool {
	gate := n.Engine.LeaseGate(q.Group)
	return gate != nil && gate.Promise(q.Term)
}

// grantLease responds to a follower's request for a lease. r is the local replica, which leads.
func (g *Group) grantLease(r *GroupReplica, q transport.ReadIndexQuery) bool {
	areQuorum := func() bool {
		voters := g.Voters(r, q.Term)
		return len(voters) == leaseVoters && isVoter(voters, q.Replica) && isVoter(voters, r.ID)
	}
	gate := g.node.Engine.LeaseGate(g.ID)
	if gate == nil || !areQuorum() || !gate.Grant(q.Term, q.Replica) {
		return false
	}
	return areQuorum() // the voters may have changed before the grant
}

// SuspendLeases lets all leases of a group that this node leads expire, while reads and writes continue. A change of the
// voters needs that for safety, and a leadership transfer so that the next leader can commit at once.
func (g *Group) SuspendLeases() (resume func()) {
	gate := g.node.Engine.LeaseGate(g.ID)
	if gate == nil {
		return func() {}
	}
	time.Sleep(gate.Suspend())
	return gate.Resume
}
