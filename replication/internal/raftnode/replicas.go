package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/statemachine"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// ReplicaSpec says which replica of a group a node starts.
type ReplicaSpec struct {
	Group   base.GroupID
	Replica uint64 // at least 1; never reused in this group
	// Founders are the initial members of the group, if the replica is one of them. A replica without Founders joins an existing
	// group as a learner. The field is ignored for a replica that was started before.
	Founders []transport.Member
}

// ReplicaID names a replica.
type ReplicaID struct {
	Group   base.GroupID
	Replica uint64
}

// StartReplica starts a replica, and returns its state machine. No other replica of the group may be running on this node. It
// fails with ErrCorrupt if the log and the data on disk do not match, and with ErrInvalid if the disk has another replica of the group.
func (n *Node) StartReplica(spec ReplicaSpec) (_ *kvfsm.GroupMachine, err error) {
	defer n.releaseOnFailure()()
	defer n.blameFence(&err)
	known, err := n.wasStarted(spec.Group, spec.Replica)
	if err != nil {
		return nil, err
	}
	self := ReplicaID{Group: spec.Group, Replica: spec.Replica}
	if err := n.checkNotes(self, known); err != nil {
		return nil, err
	}
	if !known && len(spec.Founders) == 0 {
		// Data of an earlier replica must be durably deleted before the log says that this
		// replica was started.
		if err := kvfsm.Drop(n.cfg.Store, spec.Group); err != nil {
			return nil, err
		}
	}
	m, err := kvfsm.OpenGroup(n.cfg.Store, spec.Group)
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", spec.Group, err)
	}
	if known {
		if err := n.logs.SetApplied(RaftID(spec.Group), spec.Replica, m.Index()); err != nil {
			return nil, err
		}
	}
	if err := n.checkLogMatchesData(spec.Group, spec.Replica, m, known); err != nil {
		return nil, err
	}
	n.addLeaseGate(self)
	if err := n.startReplica(spec, m, known); err != nil {
		return m, err
	}
	n.recordStart(self)
	return m, nil
}

// wasStarted reports whether the log store knows a replica. It fails if the store has another replica of the same group, which
// must be removed first.
func (n *Node) wasStarted(id base.GroupID, replica uint64) (known bool, err error) {
	local, err := n.local()
	if err != nil {
		return false, err
	}
	for _, r := range local {
		if r.Group == id && r.Replica != replica {
			return false, fmt.Errorf("%w: group %d already has replica %d on this disk and cannot also have %d", base.ErrInvalid, id, r.Replica, replica)
		}
		known = known || r == ReplicaID{Group: id, Replica: replica}
	}
	return known, nil
}

// checkLogMatchesData checks that neither the log nor the data of a replica were lost or replaced.
func (n *Node) checkLogMatchesData(id base.GroupID, replica uint64, m *kvfsm.GroupMachine, known bool) error {
	snap, err := n.logs.GetSnapshot(RaftID(id), replica)
	if err != nil {
		return err
	}
	// A process that dies while it installs a snapshot leaves the old data, a log that begins
	// after the snapshot, and the file of the snapshot, which dragonboat installs again.
	received, err := HasReceivedSnapshot(n.cfg.FS, n.cfg.Dir, snap)
	if err != nil {
		return err
	}
	if snap.OnDiskIndex > m.Index() && !received {
		return fmt.Errorf("%w: group %d has data up to entry %d, but its raft log begins after %d; the data was lost or replaced: "+
			"remove this replica and add the node again", base.ErrCorrupt, id, m.Index(), snap.OnDiskIndex)
	}
	if !known && m.Index() > 0 {
		return fmt.Errorf("%w: group %d has data up to entry %d but no raft log: the log was lost; remove this replica and add the node again", base.ErrCorrupt, id, m.Index())
	}
	if last, read := n.logs.LastIndex(RaftID(id), replica); read && m.Index() > last {
		return fmt.Errorf("%w: group %d has data up to entry %d, but its raft log ends at %d: the end of the log was lost; remove this replica and add the node again", base.ErrCorrupt, id, m.Index(), last)
	}
	return checkSnapshotFile(n.cfg.FS, n.cfg.Dir, snap)
}

// startReplica starts the replica in dragonboat.
func (n *Node) startReplica(spec ReplicaSpec, m *kvfsm.GroupMachine, known bool) (err error) {
	defer recoverPanic(&err) // dragonboat panics on a log that it cannot use
	var members map[uint64]dragonboat.Target
	join := len(spec.Founders) == 0
	if !join && !known {
		members = make(map[uint64]dragonboat.Target)
		for _, f := range spec.Founders {
			members[f.Replica] = n.nodeNames.target(f.Node)
		}
	}
	joined, err := n.joined(spec.Group, spec.Replica, join)
	if err != nil {
		return err
	}
	id := ReplicaID{Group: spec.Group, Replica: spec.Replica}
	create := func(uint64, uint64) statemachine.IOnDiskStateMachine {
		machine := NewStateMachine(StateMachineConfig{
			Store: n.cfg.Store, Group: m, Fence: n.fence, ApplyLock: n.cfg.ApplyLock, Pacer: n.pacer, Markers: n.cfg.Markers, Pins: n.cfg.Pins, Avoided: n.cfg.Avoided,
			OnApply: n.noteApplied, Applying: n.Instruments.applierOf(spec.Group), OnRegroup: n.cfg.OnRegroup,
			BeforeApply: n.membersRefresher(id),
			OnNoData:    func(err error) { n.onNoData(spec, err) },
			OnUnreadable: func(err error) {
				n.cfg.Logger.Error("corrupt data prevents this leader from sending a snapshot; replace this node once another node is leader", "group", spec.Group, "error", err)
			},
		})
		n.stateMachines.Store(id, machine)
		return machine
	}
	keep := n.cfg.KeepEntries
	if n.cfg.SnapshotEntries == 0 {
		keep = math.MaxUint64 // leave truncation to compactLogs: at startup, dragonboat would truncate up to the snapshot
	}
	err = n.raft.StartOnDiskReplica(members, join && !known, create, config.Config{
		ShardID:                RaftID(spec.Group),
		ReplicaID:              spec.Replica,
		IsNonVoting:            joined, // a later promotion to voter is replayed from its log
		CheckQuorum:            true,
		PreVote:                true,
		ElectionRTT:            uint64(n.cfg.ElectionTicks),
		HeartbeatRTT:           uint64(n.cfg.HeartbeatTicks),
		SnapshotEntries:        n.cfg.SnapshotEntries,
		CompactionOverhead:     keep,
		OrderedConfigChange:    true,
		MaxInMemLogSize:        noRateLimit,
		DisableAutoCompactions: true,
	})
	if err != nil {
		return fmt.Errorf("start replica %d of group %d: %w", spec.Replica, spec.Group, err)
	}
	return n.reopenLog(spec.Group, spec.Replica)
}

// joined reports whether a replica began as a learner. The log has the answer if the replica was started before; otherwise it is join.
func (n *Node) joined(id base.GroupID, replica uint64, join bool) (bool, error) {
	info, err := n.logs.GetBootstrapInfo(RaftID(id), replica)
	if errors.Is(err, raftio.ErrNoBootstrapInfo) {
		return join, nil
	}
	return info.Join, err
}

// removeTimeout bounds how long a replica may take to stop before its data can be deleted.
const removeTimeout = 30 * time.Second

// RemoveReplica stops the replica of a group, if it runs, and deletes its log and the shards that
// belong to it. If it fails it can be called again.
func (n *Node) RemoveReplica(ctx context.Context, group base.GroupID) error {
	local, err := n.local()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for _, r := range local {
		if r.Group == group {
			if err := n.removeReplica(ctx, r); err != nil {
				return fmt.Errorf("remove replica %d of group %d: %w", r.Replica, group, err)
			}
		}
	}
	// If the process dies here, the next StartReplica deletes the data.
	return kvfsm.Drop(n.cfg.Store, group)
}

// removeReplica stops a replica and deletes its log.
func (n *Node) removeReplica(ctx context.Context, r ReplicaID) (err error) {
	defer n.fenceOnPanic(&err)
	err = n.raft.StopReplica(RaftID(r.Group), r.Replica)
	if err != nil && !errors.Is(err, dragonboat.ErrShardNotFound) {
		return err
	}
	if err := n.removeNote(startedNote, r); err != nil {
		return err
	}
	if err := n.raft.SyncRemoveData(ctx, RaftID(r.Group), r.Replica); err != nil {
		return err
	}
	n.stateMachines.Delete(r)
	n.memberships.Delete(r)
	n.timers.forget(r)
	// dragonboat clears its registry only if the replica was removed from its group, not if the whole group was dissolved.
	n.registry.RemoveShard(RaftID(r.Group))
	n.transport.Forget(RaftID(r.Group))
	n.cfg.Leases.Remove(RaftID(r.Group))
	return n.removeNote(damagedNote, r)
}

// LocalReplicas returns the replicas on the disk of this node, running or not.
func (n *Node) LocalReplicas() ([]ReplicaID, error) {
	var all []ReplicaID
	err := n.UnlessFailed(func() (err error) {
		found, err := n.local()
		if err == nil {
			all = found
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func (n *Node) local() ([]ReplicaID, error) {
	infos, err := n.logs.ListNodeInfo()
	if err = cmp.Or(err, n.Failed()); err != nil { // a log store that has failed lists nothing
		return nil, err
	}
	var all []ReplicaID
	for _, info := range infos {
		all = append(all, ReplicaID{Group: GroupOf(info.ShardID), Replica: info.ReplicaID})
	}
	return all, nil
}

// SetAddress records the address of a node.
func (n *Node) SetAddress(node, address string) {
	n.registry.SetAddress(n.nodeNames.target(node), address)
}

// Nodes yields the names of all known nodes.
func (n *Node) Nodes(yield func(node string) bool) {
	n.nodeNames.byTarget.Range(func(_, node any) bool { return yield(node.(string)) })
}

// NodeOf returns the node that a replica is on, "" if that is not known.
func (n *Node) NodeOf(group base.GroupID, replica uint64) string {
	if target, found := n.registry.Target(RaftID(group), replica); found {
		return n.nodeNames.node(target)
	}
	return ""
}

// nodeNames maps the NodeHostIDs of dragonboat to names of nodes.
type nodeNames struct{ byTarget sync.Map }

// target returns the NodeHostID of a node, and records it.
func (n *nodeNames) target(node string) string {
	target := hostID(node)
	n.byTarget.LoadOrStore(target, node)
	return target
}

// node returns the node with that NodeHostID, "" if it is not known.
func (n *nodeNames) node(target string) string {
	if node, found := n.byTarget.Load(target); found {
		return node.(string)
	}
	return ""
}

// noteApplied is called after each batch of entries, with the time that it took to apply.
func (n *Node) noteApplied(took time.Duration) {
	n.Instruments.ObserveApply(took)
	if n.cfg.OnApplied != nil {
		n.cfg.OnApplied()
	}
}
