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

// dragonboat protects a replica's membership with the mutex that it holds while it applies entries. That can take long, when the
// disk is slow or a backup has paused the node. Readers never block on that mutex, because such a wait would ignore its context
// and stop simulated time. They use the cached membership in Node.memberships, which the applying goroutine refreshes before each batch.

// membersRetry is how long a reader waits before it retries, if the cached membership is outdated and the mutex is taken, as
// during a flush.
const membersRetry = 2 * time.Millisecond

// appliedMembers returns the membership of a group as of the last entry that the local replica has applied.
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
			return nil, base.ContextEndedError(ctx)
		}
	}
}

// membersRefresher returns a function that refreshes the cached membership of a replica.
// REQUIRES: the caller of that function holds the mutex of the replica.
func (n *Node) membersRefresher(r ReplicaID) func() {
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

// copyMembers caches a copy of the applied membership, and returns it. REQUIRES: the mutex of the replica is held.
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
