package replication

import (
	"context"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/replication/internal/reads"
)

// ReplicaSpec says which replica of a raft group a node is to have.
type ReplicaSpec = raftnode.ReplicaSpec

// LocalReplica is a replica that a node has on its disk.
type LocalReplica = raftnode.ReplicaID

// StartReplica starts this node's replica of a group, unless it is already running. ErrCorrupt means that the replica is
// corrupt: it must be removed, and the cluster has to add another one. ErrInvalid means that the node has another replica of
// the group, which must be removed first.
func (h *Host) StartReplica(_ context.Context, spec ReplicaSpec) error {
	l := h.raft
	if err := l.engine.Failed(); err != nil {
		return err // checked first, because a call that hangs on the failed disk may hold l.changing forever
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	g := l.group(spec.Group)
	if r := g.Replica.Load(); r != nil {
		if r.ID == spec.Replica {
			return nil
		}
		return fmt.Errorf("%w: group %d already has replica %d on this node and cannot also have %d", base.ErrInvalid, g.ID, r.ID, spec.Replica)
	}
	m, err := l.engine.StartReplica(spec)
	if err != nil {
		return err
	}
	g.SetReplica(reads.NewGroupReplica(spec.Replica, m, false))
	if l.engine.IsDamaged(LocalReplica{Group: spec.Group, Replica: spec.Replica}) { // OnDamage may have run before SetReplica
		g.Drop(spec.Replica)
	}
	g.Regrouped() // the group may have taken its shards before SetReplica
	l.reads.Tasks.Spawn(g.CatchUp)
	return l.fence.Err()
}

// RemoveReplica stops this node's replica of a group, if it is running, and deletes its data and its log. The replica must
// already have been removed from the group's membership. The call can be retried after an error.
func (h *Host) RemoveReplica(ctx context.Context, group base.GroupID) error {
	l := h.raft
	return l.engine.UnlessFailed(func() error {
		l.changing.Lock()
		defer l.changing.Unlock()
		if err := l.engine.Failed(); err != nil {
			return err
		}
		l.group(group).SetReplica(nil) // from now on other nodes serve the reads
		return l.engine.RemoveReplica(ctx, group)
	})
}

// HasReplica reports whether this node runs a replica of a group.
func (h *Host) HasReplica(group base.GroupID) bool { return h.raft.group(group).Replica.Load() != nil }

// OwnedShards returns the shards whose data on this node belong to a group.
func (h *Host) OwnedShards(group base.GroupID) ([]base.ShardID, error) {
	return kvfsm.OwnedShards(h.Store, group)
}

// GroupsWithData returns the groups that the shards with data on this node belong to.
func (h *Host) GroupsWithData() (groups []base.GroupID, err error) {
	for _, s := range h.Shards {
		owner, has, err := kvfsm.DataOwner(h.Store, s.ID)
		if err != nil {
			return nil, err
		}
		if has && !slices.Contains(groups, owner) {
			groups = append(groups, owner)
		}
	}
	return groups, nil
}

// GroupsWithRecords returns the multi-shard groups whose metadata is stored on this node. That metadata is all that remains of
// a group whose shards were regrouped.
func (h *Host) GroupsWithRecords() ([]base.GroupID, error) { return kvfsm.GroupsWithRecords(h.Store) }

// LocalReplicas returns the replicas that this node has on its disk, whether they run or not.
func (h *Host) LocalReplicas() ([]LocalReplica, error) { return h.raft.engine.LocalReplicas() }

// MarkLog durably stores a number in the Raft log, by which a later start can detect that the log was replaced with an older
// copy. After an error, the log has either the new mark or the previous one.
func (h *Host) MarkLog(ctx context.Context, mark uint64) error {
	return h.raft.engine.MarkLog(ctx, mark)
}

// LogMarkAtOpen returns the mark that the raft log had when it was opened; 0 if it had none.
func (h *Host) LogMarkAtOpen() uint64 { return h.raft.engine.FoundLogMark() }

// SetAddress records the address to which Raft messages for a node are sent.
func (h *Host) SetAddress(node, address string) { h.raft.engine.SetAddress(node, address) }

// replicaless returns the nodes without replicas. The caller owns the result.
func (l *raftLog) replicaless() []string {
	if l.cfg.Replicaless == nil {
		return nil
	}
	return l.cfg.Replicaless()
}

// SetUnderReplicated reports the cluster's replication state. lacking says that shards have too few replicas. This node then
// sends and receives snapshots faster, at the expense of call latency. copying says that new replicas are being filled. The
// Raft logs then retain the entries that those replicas still need.
func (h *Host) SetUnderReplicated(lacking, copying bool) {
	h.raft.engine.PrioritizeSnapshots(lacking, copying)
}

// ShardBytes estimates the size of a shard, as the average over this node's replicas. It returns 0 if there are none.
func (h *Host) ShardBytes() int64 {
	copies := int64(0)
	for _, s := range h.Shards {
		if s.Replica() != nil {
			copies++
		}
	}
	bytes, _ := h.Store.Sizes()
	return bytes / max(copies, 1)
}

// FailingTransfers returns the replicas to which this node's snapshot transfers are slow, have restarted, or cannot keep up
// with new writes.
func (h *Host) FailingTransfers() []LocalReplica { return h.raft.engine.FailingTransfers() }

// DiskBytes returns the disk usage of this node's data, including the Raft log and the snapshots being sent or received.
func (h *Host) DiskBytes() int64 {
	bytes := h.Store.Stats().DiskBytes
	if _, hangs := h.Store.Watchdog().Check(); h.raft != nil && !hangs { // never block on a hung disk: metrics must be able to report the hang
		h.raftBytes.Store(h.raft.engine.DiskBytes())
	}
	return bytes + h.raftBytes.Load()
}

// Writable returns an error if this node's disk does not accept writes.
func (h *Host) Writable() error {
	if err := h.Store.Writable(); err != nil || h.raft == nil {
		return err
	}
	return h.raft.engine.LogWriteBlocker()
}

// Err returns why the node has failed, nil if it has not.
func (h *Host) Err() error {
	if h.raft == nil {
		return nil
	}
	return h.raft.fence.Err()
}

// Fence permanently stops this node from serving. None of its messages is delivered afterwards, and Err and OnFail report the
// cause.
func (h *Host) Fence(cause error) { h.raft.fence.Trip(cause) }
