package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// changeTimeout bounds one membership change.
const changeTimeout = 10 * time.Second

// ChangeMembership changes the members of a group that this node leads, or transfers its leadership.
// join is called before a learner is added.
func (n *Node) ChangeMembership(ctx context.Context, q *transport.Request, join func(context.Context) error) error {
	id := RaftID(q.Group)
	if q.Kind == transport.TransferLeader {
		return changeError(n.raft.RequestLeaderTransfer(id, q.Member))
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	now, err := n.membersOf(ctx, q.Group)
	if err != nil {
		return changeError(err)
	}
	return changeError(n.changeFrom(ctx, q, now, join))
}

// changeFrom applies the change q to the current membership. It does nothing if the change is already in effect.
func (n *Node) changeFrom(ctx context.Context, q *transport.Request, now *dragonboat.Membership, join func(context.Context) error) error {
	_, votes := now.Nodes[q.Member]
	_, learns := now.NonVotings[q.Member]
	inEffect := map[transport.RequestKind]bool{transport.AddLearner: votes || learns, transport.Promote: votes, transport.RemoveMember: !votes && !learns}
	id := RaftID(q.Group)
	switch {
	case inEffect[q.Kind]:
		return nil
	case now.ConfigChangeID != q.ConfigChange:
		return fmt.Errorf("%w: the members of group %d have changed", base.ErrConflict, q.Group)
	case q.Kind == transport.AddLearner:
		if err := join(ctx); err != nil {
			return err
		}
		return n.raft.SyncRequestAddNonVoting(ctx, id, q.Member, n.nodeNames.target(q.Node), now.ConfigChangeID)
	case q.Kind == transport.Promote && !learns:
		return fmt.Errorf("%w: replica %d is not a learner of group %d", base.ErrInvalid, q.Member, q.Group)
	case q.Kind == transport.Promote:
		return n.raft.SyncRequestAddReplica(ctx, id, q.Member, n.nodeNames.target(q.Node), now.ConfigChangeID)
	case votes && len(now.Nodes) == 1:
		return fmt.Errorf("%w: replica %d is the only one of group %d", base.ErrInvalid, q.Member, q.Group)
	}
	return n.raft.SyncRequestDeleteReplica(ctx, id, q.Member, now.ConfigChangeID)
}

// changeError wraps errors from dragonboat in ErrUnavailable. The change may still have been made: the status of the group shows that.
func changeError(err error) error {
	if err == nil || errors.Is(err, base.ErrInvalid) || errors.Is(err, base.ErrConflict) {
		return err
	}
	return fmt.Errorf("%w: group membership change: %w", base.ErrUnavailable, err)
}

// Describe adds the leader and the term to the status of a local replica. If the replica is the leader, it also adds the members.
func (n *Node) Describe(ctx context.Context, s *transport.ReplicaStatus) {
	leader, term := n.Leader(s.Group)
	if leader == 0 {
		return
	}
	node := n.cfg.Node
	if leader != s.Replica {
		node = n.NodeOf(s.Group, leader)
	} else {
		now, err := n.membership(ctx, s.Group)
		if err != nil {
			s.Term = term
			return // a leader that cannot reach a quorum is not reported as the leader
		}
		if len(now.Nodes) == 1 && len(now.NonVotings) > 0 { // the reconciler keeps calling Describe until the learners have caught up
			internalsOf(n.raft).dropStrandedReads(RaftID(s.Group))
		}
		s.ConfigChange = now.ConfigChangeID
		s.Voters, s.Learners = n.members(now.Nodes), n.members(now.NonVotings)
		s.Removed = slices.Sorted(maps.Keys(now.Removed))
	}
	s.Leader, s.Term, s.LeaderNode = leader, term, node
}

// statusTimeout bounds the linearizable read of the membership.
const statusTimeout = time.Second

func (n *Node) membership(ctx context.Context, id base.GroupID) (*dragonboat.Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return n.membersOf(ctx, id)
}

// membersOf reads the members of a group linearizably. It uses a goroutine because dragonboat ignores ctx while it syncs the state
// machine, which may block on a full or failing disk.
func (n *Node) membersOf(ctx context.Context, id base.GroupID) (*dragonboat.Membership, error) {
	type answer struct {
		members *dragonboat.Membership
		err     error
	}
	done := make(chan answer, 1)
	n.calls.Go(func() {
		members, err := n.readMembers(ctx, id)
		done <- answer{members, err}
	})
	select {
	case a := <-done:
		return a.members, a.err
	case <-ctx.Done():
		return nil, base.ContextEndedError(ctx)
	case <-n.fence.Tripped():
		return nil, n.Failed()
	}
}

// readMembers does the work of membersOf. The result is shared, and must not be modified.
func (n *Node) readMembers(ctx context.Context, id base.GroupID) (*dragonboat.Membership, error) {
	if err := n.awaitIndex(ctx, id); err != nil {
		return nil, err
	}
	return n.appliedMembers(ctx, id)
}

// awaitIndex waits until the local replica has applied every entry that was committed before the call.
func (n *Node) awaitIndex(ctx context.Context, id base.GroupID) error {
	deadline, _ := ctx.Deadline()
	request, err := n.ReadIndex(id, time.Until(deadline)+n.SavingFor()) // Raft's clock stands still during a save, and then jumps
	if err != nil {
		return err
	}
	for slow := time.After(slowSave); ; {
		select {
		case result := <-request.ResultC():
			request.Release()
			if !result.Completed() {
				return dragonboat.ErrShardNotReady
			}
			return nil
		case <-slow: // ReadIndex takes several syncs on busy disks, so try the faster check
			if n.cfg.ConfirmLeader(ctx, id) {
				return nil
			}
		case <-ctx.Done():
			return base.ContextEndedError(ctx)
		}
	}
}

// shardInfo returns dragonboat's local information about the replica of a group, without contacting other nodes. It returns the
// zero value if there is no such replica.
func (n *Node) shardInfo(id base.GroupID) dragonboat.ShardInfo {
	if info := n.raft.GetNodeHostInfo(dragonboat.NodeHostInfoOption{SkipLogInfo: true}); info != nil { // nil once the NodeHost is closed
		for _, s := range info.ShardInfoList {
			if s.ShardID == RaftID(id) {
				return s
			}
		}
	}
	return dragonboat.ShardInfo{}
}

// AppliedVoters returns the voters that the replica of a group has applied. After a ReadIndex, the read is linearizable.
func (n *Node) AppliedVoters(ctx context.Context, id base.GroupID) ([]transport.Member, error) {
	now, err := n.appliedMembers(ctx, id)
	if err != nil {
		return nil, err
	}
	return n.members(now.Nodes), nil
}

// KnownVoters returns the voters of a group as far as this node's replica knows. It needs neither the network nor the disk.
func (n *Node) KnownVoters(id base.GroupID) []transport.Member {
	return n.members(n.shardInfo(id).Replicas)
}

// NoLaterVote reports whether a replica on this node is known not to have voted in any term after term.
func (n *Node) NoLaterVote(id base.GroupID, replica, term uint64) bool {
	newest, known := n.logs.Term(RaftID(id), replica)
	return known && newest <= term
}

// LastTerm returns the latest term in which a replica on this node may have voted.
func (n *Node) LastTerm(id base.GroupID, replica uint64) (term uint64, known bool) {
	return n.logs.Term(RaftID(id), replica)
}

func (n *Node) members(targets map[uint64]string) []transport.Member {
	var all []transport.Member
	for id, target := range targets {
		all = append(all, transport.Member{Replica: id, Node: n.nodeNames.node(target)})
	}
	slices.SortFunc(all, func(a, b transport.Member) int { return int(a.Replica) - int(b.Replica) })
	return all
}

// LogRange returns the indexes of the first and the last entry in the log of a group.
func (n *Node) LogRange(id base.GroupID) (first, last uint64, err error) {
	reader, err := n.raft.GetLogReader(RaftID(id))
	if err != nil {
		return 0, 0, err
	}
	first, last = reader.GetRange()
	return first, last, nil
}

// OtherVoters returns the other nodes that have voting replicas of a group, as far as this node's replica knows. It needs
// neither the network nor the disk.
func (n *Node) OtherVoters(group base.GroupID) (nodes []string) {
	own := n.shardInfo(group)
	for id, target := range own.Replicas {
		if node := n.nodeNames.node(target); id != own.ReplicaID && node != "" {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
