package replication

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// Member is a replica of a raft group and the node that it is on.
type Member = transport.Member

// ReplicaStatus is what a node knows of one of its replicas.
type ReplicaStatus = transport.ReplicaStatus

// GroupState is the state in which Seal, Unseal and Take have left a replica.
type GroupState = transport.GroupState

// NotLeaderError says that another node leads the shard. Nothing was applied.
type NotLeaderError = transport.NotLeaderError

// NotLeaderDetails identifies the error details with which a NotLeaderError is sent to another process. The details name the
// leader's node.
const NotLeaderDetails = transport.NotLeaderDetails

// Change is one change to the membership of a Raft group. It is sent to the group's leader, on whichever node that is.
// Repeating a change has no effect.
type Change struct {
	Group  base.GroupID
	Member Member
	// ConfigChange is the ReplicaStatus.ConfigChange from which the change was planned. If the membership has changed since,
	// the change is refused with ErrConflict.
	ConfigChange uint64
}

// AddLearner adds a replica that was assigned to a node to its group, as a non-voting member.
func (h *Host) AddLearner(ctx context.Context, c Change) error {
	return h.change(ctx, transport.AddLearner, c)
}

// Promote lets a learner vote.
func (h *Host) Promote(ctx context.Context, c Change) error {
	return h.change(ctx, transport.Promote, c)
}

// RemoveMember permanently removes a replica from its group.
func (h *Host) RemoveMember(ctx context.Context, c Change) error {
	return h.change(ctx, transport.RemoveMember, c)
}

// TransferLeader asks the leader to transfer leadership to another replica. A nil error does not mean that the transfer has
// succeeded: only the replicas' status shows that.
func (h *Host) TransferLeader(ctx context.Context, group base.GroupID, replica uint64) error {
	return h.change(ctx, transport.TransferLeader, Change{Group: group, Member: Member{Replica: replica}})
}

func (h *Host) change(ctx context.Context, kind transport.RequestKind, c Change) error {
	if h.raft == nil {
		return fmt.Errorf("%w: this node has no peers", base.ErrInvalid)
	}
	_, err := h.Remote.Ask(ctx, &transport.Request{
		Kind: kind, Group: c.Group, Member: c.Member.Replica, Node: c.Member.Node, ConfigChange: c.ConfigChange,
	})
	return err
}

// withCatalog returns all shards, the catalog last.
func (h *Host) withCatalog() []*reads.Shard { return append(slices.Clone(h.Shards), h.Catalog) }

// HasSlowDisk reports whether this node's disk has recently been so slow that the node has extended its election timeouts.
func (h *Host) HasSlowDisk() bool { return h.raft != nil && h.raft.engine.SlowSave() > 0 }

// NodeStatus returns what this node knows of each of its running replicas.
func (h *Host) NodeStatus(ctx context.Context) []ReplicaStatus {
	if h.raft == nil {
		return nil
	}
	all := h.raft.allGroups()
	found := make([]ReplicaStatus, len(all))
	var running errgroup.Group
	running.SetLimit(maxParallelStatus)
	for i, g := range all {
		if r := g.Replica.Load(); r != nil {
			running.Go(func() error {
				status := ReplicaStatus{Group: g.ID, Replica: r.ID, Applied: r.Group.Index(), Clock: r.Group.Clock()}
				h.raft.engine.Describe(ctx, &status)
				g.LearnTerm()
				found[i] = status
				return nil
			})
		}
	}
	_ = running.Wait()
	return slices.DeleteFunc(found, func(s ReplicaStatus) bool { return s.Replica == 0 })
}

// reportedStatus is NodeStatus as reported to other nodes. While this node is partitioned, its followers report no leader. They
// may still receive the leader's heartbeats, but no quorum can rely on them.
func (h *Host) reportedStatus(ctx context.Context) []ReplicaStatus {
	all := h.NodeStatus(ctx)
	if h.PartitionedFor() == 0 {
		return all
	}
	for i := range all {
		if s := &all[i]; s.Leader != s.Replica {
			s.Leader, s.LeaderNode = 0, ""
		}
	}
	return all
}

// LedStatus is NodeStatus for the replicas that consider themselves leaders. No quorum confirms that, so the call also works
// while they cannot apply entries. The status lists only the voting members.
func (h *Host) LedStatus() (led []ReplicaStatus) {
	for _, g := range h.raft.allGroups() {
		r := g.Replica.Load()
		if term, leads := g.LeaderTerm(); leads && r != nil {
			led = append(led, ReplicaStatus{
				Group: g.ID, Replica: r.ID, Applied: r.Group.Index(), Leader: r.ID, LeaderNode: h.raft.reads.Name, Term: term,
				Voters: h.raft.engine.KnownVoters(g.ID),
			})
		}
	}
	return led
}

// HandOver is TransferLeader for a group that this node leads. If another node has become the leader, HandOver fails instead of
// forwarding the request.
func (h *Host) HandOver(ctx context.Context, group base.GroupID, replica uint64) error {
	if h.raft != nil {
		h.raft.engine.Leases().PrepareHandOver()
	}
	_, err := h.HandleRequest(ctx, (&transport.Request{Kind: transport.TransferLeader, Group: group, Member: replica}).Append(nil))
	return err
}

// Withdraw sets whether all reads bypass this node's replicas and go to other nodes. A replica that catches up during the call
// is handled by the next call.
func (h *Host) Withdraw(on bool) {
	if h.Withdrawn.Store(on); !on {
		return
	}
	for _, g := range h.raft.allGroups() {
		if r := g.Readable(); r != nil {
			g.MarkBehind(r)
		}
	}
}

// maxParallelStatus bounds the replicas whose status is collected concurrently. The status of a leader takes a round trip.
const maxParallelStatus = 32

// Settle makes a node sync all entries that it has applied. It returns the state that each of the node's replicas had before
// the sync.
func (h *Host) Settle(ctx context.Context, node string) ([]GroupState, error) {
	return h.Remote.Settle(ctx, node)
}

// StatusOf returns the NodeStatus of another node.
func (h *Host) StatusOf(ctx context.Context, node string) ([]ReplicaStatus, error) {
	return h.Remote.Status(ctx, node)
}

// Retire makes this node refuse status requests, so that the reconciler assigns it no leadership. It is called before the node
// transfers the leadership of its groups.
func (h *Host) Retire() { h.retiring.Store(true) }

// Drain stops accepting writes, and waits for a limited time until the accepted writes and their transactions have finished.
// They need other nodes, so Drain must be called while those are still reachable.
func (h *Host) Drain() { h.raft.drain() }

// Led is a group that this node leads.
type Led struct {
	Group base.GroupID
	Term  uint64
}

// Led returns the groups that this node leads, as far as it knows.
func (h *Host) Led() []Led {
	var led []Led
	for _, g := range h.raft.allGroups() {
		if term, leads := g.LeaderTerm(); leads {
			led = append(led, Led{Group: g.ID, Term: term})
		}
	}
	return led
}

// Current reports whether all replicas on this node can serve reads. While a replica catches up, its reads go to other nodes.
func (h *Host) Current() bool {
	return h.raft == nil || !slices.ContainsFunc(h.raft.allGroups(), func(g *groupLog) bool {
		r := g.Replica.Load()
		return r != nil && !r.Current
	})
}

// Applied returns the index of the newest entry that each shard of this node has applied.
func (h *Host) Applied() map[int]uint64 {
	applied := map[int]uint64{}
	for _, s := range h.Shards {
		if r := s.Replica(); r != nil {
			applied[int(s.ID)] = r.Machine.Index()
		}
	}
	return applied
}

// LeaderNode returns the node that leads a group, according to the local replica. It returns "" if there is no local replica,
// if that replica knows no leader, or if it considers itself the leader but does not respond to proposals.
func (h *Host) LeaderNode(group base.GroupID) string {
	g := h.raft.group(group)
	if term, leads := g.LeaderTerm(); !h.HasReplica(group) || leads && g.isSilent(term) {
		return ""
	}
	return g.leaderNode()
}

// Leads reports whether this node leads a shard, as far as it knows.
func (h *Host) Leads(shard base.ShardID) bool { return h.log.Leads(shard) }

// SetFullNodes sets the nodes whose disks are full. A group that this node leads refuses writes that need space unless a
// majority of its voters has room. Otherwise the full followers would keep accepting entries, until not even the entries that
// free space fit on their disks.
func (h *Host) SetFullNodes(ctx context.Context, full map[string]bool) {
	quorumFull := map[base.GroupID]bool{}
	if len(full) > 0 {
		for _, s := range h.NodeStatus(ctx) {
			withSpace := len(s.Voters)
			for _, m := range s.Voters {
				if full[m.Node] {
					withSpace--
				}
			}
			quorumFull[s.Group] = s.Leader == s.Replica && 2*withSpace <= len(s.Voters) && len(s.Voters) > 0
		}
	}
	hasRoom := h.Writable() == nil
	for _, g := range h.raft.allGroups() {
		g.quorumFull.Store(quorumFull[g.ID])
		if hasRoom {
			g.firstRefusal.Store(nil)
		}
	}
}

// BarrierRequest returns a short request that the leader of a group answers. Other nodes name their leader in a *NotLeaderError.
func BarrierRequest(group base.GroupID) []byte {
	return (&transport.Request{Kind: transport.Barrier, Group: group}).Append(nil)
}
