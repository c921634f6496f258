package raftnode

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/lease"
)

// Leases returns the keeper of this node's read leases, which is nil if they are off.
func (n *Node) Leases() *lease.Keeper { return n.cfg.Leases }

// LeaseGate returns the gate of the local replica of a group. It is nil without a replica, or if leases are off.
func (n *Node) LeaseGate(id base.GroupID) *lease.Gate { return n.cfg.Leases.Gate(RaftID(id)) }

// addLeaseGate creates the gate of a replica that is about to start. The log store must have loaded the replica.
func (n *Node) addLeaseGate(r ReplicaID) {
	group := RaftID(r.Group)
	term, _ := n.logs.Term(group, r.Replica)
	last, _ := n.logs.LastIndex(group, r.Replica)
	n.cfg.Leases.Add(group, r.Replica, lease.StoredLog{Term: term, LastIndex: last})
}

// oldLeasesExpiry returns the time by which all read leases that an earlier process on this directory granted have expired. That
// process may have had read leases enabled even if this one does not.
func (n *Node) oldLeasesExpiry() time.Time {
	if len(n.filesIn(n.cfg.NotesDir)) == 0 && len(n.partitions()) == 0 {
		return time.Time{} // no replica has run here
	}
	return time.Now().Add(lease.Duration)
}
