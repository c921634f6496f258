package cache

import (
	"context"
	"iter"
)

// Regroup sets the number of Raft groups that the shards are divided into, and
// waits until the shards have been reassigned. The shards of a group share their
// nodes and their leader, so more groups help when a single leader is saturated.
// The cluster keeps serving meanwhile. On a standalone node, Regroup does nothing.
//
// With 0, the default, Regroup returns immediately and the cluster chooses the
// number: one group while every node holds all data, and otherwise the fewest that
// give each node its share.
//
// Only groups on the same nodes can be merged, so Regroup returns [ErrInvalid] if
// groups is less than the number of distinct node sets. It also returns ErrInvalid
// if a node would run more than 128 groups. If a concurrent call requests a
// different number, Regroup returns [ErrConflict], or ErrInvalid if that number is
// 0.
//
// If ctx is done first, the error says what the shards are waiting for. A requested
// number that later becomes impossible is treated as 0.
func (a *Admin) Regroup(ctx context.Context, groups int) error { return a.node.Regroup(ctx, groups) }

// Settings returns the cluster-wide settings, which take precedence over each
// node's options. A node opened with different values raises an alert.
func (a *Admin) Settings(ctx context.Context) (ClusterSettings, error) { return a.node.Settings(ctx) }

// ChangeSettings updates the cluster-wide settings and returns the result. Zero
// fields are left unchanged.
//
// After a change of ReplicationFactor, replicas are added or removed in the
// background while the cluster keeps serving. [Admin.Health] reports how many
// shards are under-replicated.
//
// ChangeSettings returns [ErrInvalid] for an out-of-range value, for a different
// number of Shards, and for any change on a standalone node.
func (a *Admin) ChangeSettings(ctx context.Context, to ClusterSettings) (ClusterSettings, error) {
	return a.node.ChangeSettings(ctx, to)
}

// Eviction returns the eviction rules in force, sorted by prefix, with their usage.
func (a *Admin) Eviction(ctx context.Context) ([]EvictionStatus, error) { return a.node.Eviction(ctx) }

// SetEviction replaces all eviction rules of the cluster. Without rules it turns eviction
// off. Nodes follow within about a second, but a key that is written after SetEviction
// returns is never evicted under a rule that it removed. A session needs [MayOperate],
// and [MayWrite] on all keys under the rules.
//
// SetEviction returns [ErrInvalid] for invalid or overlapping rules, and on a standalone
// node, whose rules are [Options].Eviction unless they come from a restore. It returns
// [ErrUnavailable] if a node may still run a release without eviction.
func (a *Admin) SetEviction(ctx context.Context, rules []EvictionRule) error {
	return a.node.SetEviction(ctx, rules)
}

// Rebalance plans the replica moves that even out the load across nodes, starts
// them, and returns the plan. On a standalone node the plan is empty.
func (a *Admin) Rebalance(ctx context.Context) (Plan, error) { return a.node.Rebalance(ctx) }

// Drain moves all replicas off a node so that it can be removed. The drain
// continues if the caller leaves the loop; call Drain again to follow its progress.
// On a standalone node, Drain returns [ErrInvalid].
//
// The drained node deletes its replicas. Drain waits only about 10 seconds for a
// node that is down to do so, and does not wait for a node whose disk hangs. Wipe
// such a disk before disposing of it.
//
// If the drain would leave shards with fewer healthy replicas than
// [ClusterOptions].ReplicationFactor, Drain returns [ErrInvalid] and changes
// nothing. Use [Admin.DrainWith] to force it. If another node fails or the
// replication factor is raised during a drain, replicas that have nowhere to go
// stay in place until that node returns, a new node joins, or the drain is forced.
func (a *Admin) Drain(ctx context.Context, nodeID string) iter.Seq2[Progress, error] {
	return a.DrainWith(ctx, nodeID)
}

// DrainWith is like [Admin.Drain], but accepts options such as [Force].
func (a *Admin) DrainWith(ctx context.Context, nodeID string, opts ...AdminOption) iter.Seq2[Progress, error] {
	return work(ctx, "drain", func(ctx context.Context, report func(Progress)) error {
		force, err := resolveAdmin(opts)
		if err != nil {
			return a.node.Refuse(ctx, "drain", err)
		}
		return a.node.Drain(ctx, nodeID, force, report)
	})
}

// DrainLeaders transfers leadership of all shards away from a node, so that reads
// and writes can bypass it, for example while its disk is slow. The node keeps its
// replicas, and avoids leadership until [Admin.Undrain] is called or it restarts.
//
// DrainLeaders returns once other nodes have taken over. After [ErrUnavailable] it
// is safe to retry; if the request reached the node, the node keeps trying in the
// meantime.
func (a *Admin) DrainLeaders(ctx context.Context, nodeID string) error {
	return a.node.DrainLeaders(ctx, nodeID)
}

// Undrain cancels a drain and makes the node active again. The node keeps its
// remaining replicas and gets back its share of the shards.
//
// Undrain also reverses [Admin.DrainLeaders]. If a draining node is unreachable,
// that part takes effect only when the node restarts or Undrain is called again. A
// node with the slow_node alert may lead again until it is next detected as slow.
func (a *Admin) Undrain(ctx context.Context, nodeID string) error { return a.node.Undrain(ctx, nodeID) }

// Remove permanently removes a node from the cluster. The node must be drained, or
// be dead while its shards still have a quorum.
//
// Remove returns [ErrInvalid] if a dead node's replicas cannot be rebuilt elsewhere
// to satisfy the replication factor. Use [Admin.RemoveWith] to force the removal.
// On a standalone node, Remove returns ErrInvalid.
func (a *Admin) Remove(ctx context.Context, nodeID string) error { return a.RemoveWith(ctx, nodeID) }

// RemoveWith is like [Admin.Remove], but accepts options such as [Force].
func (a *Admin) RemoveWith(ctx context.Context, nodeID string, opts ...AdminOption) error {
	if err := a.node.Admit(ctx, "remove"); err != nil {
		return err
	}
	force, err := resolveAdmin(opts)
	if err != nil {
		return a.node.Refuse(ctx, "remove", err)
	}
	return a.node.Remove(ctx, nodeID, force)
}

// TransferLeader makes the given node the leader of a shard. The node must hold a
// replica of the shard, so a standalone node accepts only its own ID.
// TransferLeader waits while the target is down or lagging.
func (a *Admin) TransferLeader(ctx context.Context, shard int, nodeID string) error {
	return a.node.TransferLeader(ctx, shard, nodeID)
}
