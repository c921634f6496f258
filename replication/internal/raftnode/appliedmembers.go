package raftnode

import (
	"context"
	"maps"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// dragonboat protects the members of a replica with the mutex that it holds while it applies entries, which is long when the disk is slow or
// a backup has paused the node. No reader waits for that mutex: such a wait ignores its context, and stops simulated time. Readers
// take a copy from Node.memberships, which the applying goroutine renews before each batch.

// membersRetry is the pause of a reader that finds neither a current copy nor a free mutex, as during a flush.
const membersRetry = 2 * time.Millisecond

// appliedMembers returns the members that the replica of a group has applied.
func (n *Node) appliedMembers(ctx context.Context, id base.GroupID) (*dragonboat.Membership, error) {
	for {
		info := n.shardInfo(id)
		r := ReplicaID{Group: id, Replica: info.ReplicaID}
		if known, found := n.memberships.Load(r); found {
			if m := known.(*dragonboat.Membership); m.ConfigChangeID == info.ConfigChangeIndex {
				return m, nil
			}
		}
		applied, mu := internalsOf(n.raft).members(r)
		if applied == nil {
			return nil, dragonboat.ErrShardNotFound
		}
		if mu.TryRLock() {
			defer mu.RUnlock()
			return n.copyMembers(r, applied), nil
		}
		if !backoff.Sleep(ctx, membersRetry) {
			return nil, base.GivenUp(ctx)
		}
	}
}

// membersRenewer returns the function that renews the copy for a replica. REQUIRES: its caller holds the mutex of the replica.
func (n *Node) membersRenewer(r ReplicaID) func() {
	var applied *raftpb.Membership
	var copied *dragonboat.Membership
	return func() {
		if applied == nil {
			applied, _ = internalsOf(n.raft).members(r)
		}
		if applied != nil && (copied == nil || copied.ConfigChangeID != applied.ConfigChangeId) {
			copied = n.copyMembers(r, applied)
		}
	}
}

// copyMembers stores a copy, and returns it. REQUIRES: the mutex of the replica is held.
func (n *Node) copyMembers(r ReplicaID, applied *raftpb.Membership) *dragonboat.Membership {
	m := &dragonboat.Membership{
		ConfigChangeID: applied.ConfigChangeId, Nodes: maps.Clone(applied.Addresses), NonVotings: maps.Clone(applied.NonVotings), Removed: map[uint64]struct{}{},
	}
	for id := range applied.Removed {
		m.Removed[id] = struct{}{}
	}
	n.memberships.Store(r, m)
	return m
}
