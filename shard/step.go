package shard

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// Kind says what a step does.
type Kind uint8

// The kinds of steps.
const (
	// AllocateReplica records a new replica of Group on Node in the catalog, with a new ID. Replica is 0.
	// It must not add a second replica if Node already has one.
	AllocateReplica Kind = iota + 1
	// AddLearner adds Replica on Node to the Raft group, without a vote.
	AddLearner
	// Promote makes the learner Replica on Node a voter.
	Promote
	// TransferLeader transfers the group's leadership to Replica on Node.
	TransferLeader
	// RemoveMember removes Replica, which is or was on Node, from the Raft group.
	RemoveMember
	// DeleteReplica deletes Replica from the catalog. Node then deletes its data.
	DeleteReplica
)

// String returns what the kind does, in two words.
func (k Kind) String() string {
	switch k {
	case AllocateReplica:
		return "allocate replica"
	case AddLearner:
		return "add learner"
	case Promote:
		return "promote learner"
	case TransferLeader:
		return "transfer leader"
	case RemoveMember:
		return "remove member"
	case DeleteReplica:
		return "delete replica"
	default:
		return fmt.Sprintf("kind %d", uint8(k))
	}
}

// Membership reports whether the step changes the membership of a raft group.
// Such a step is only safe on the membership it was planned from.
func (k Kind) Membership() bool { return k == AddLearner || k == Promote || k == RemoveMember }

// OfCatalog reports whether the step changes the catalog, not a raft group.
func (k Kind) OfCatalog() bool { return k == AllocateReplica || k == DeleteReplica }

// Step is one change to a group. Executing it twice is harmless.
type Step struct {
	Kind    Kind
	Group   base.GroupID
	Replica uint64
	Node    string
	// ConfigChange is the GroupPlacement.ConfigChange from which the step was planned.
	ConfigChange uint64
}

// String returns a line for a log.
func (s Step) String() string {
	return fmt.Sprintf("%v: group %d, replica %d on %s", s.Kind, s.Group, s.Replica, s.Node)
}

// The limits on concurrent work.
const (
	// maxRepairGroups is how many groups may have learners catching up while any group lacks a voter. It is enough to keep several
	// nodes' disks busy, without hurting users.
	maxRepairGroups = 8
	// maxBalanceGroups is the same limit while no group lacks a voter, since rebalancing is not urgent. It exceeds maxPerNode, so that
	// one bad node cannot block all moves.
	maxBalanceGroups = 3
	// maxPerNode is how many learners a node may send snapshots to as a leader, and also how many may catch up on one node.
	// With more concurrent snapshots, Raft's transport refuses some and then pauses all of them.
	maxPerNode = 2
	// maxTransfers is how many leaders one plan moves for balance. Each transfer pauses its group for a few milliseconds.
	maxTransfers = 4
)

// catchUps counts the learners that catch up, or will soon, against the limits.
type catchUps struct {
	most      int                   // the limit on len(groups)
	groups    map[base.GroupID]bool // the groups that have such a learner
	allocated learners              // all such learners, including those that are only in the catalog so far
	added     learners              // those that are already in their Raft group
	transfers int
}

// learners counts learners by the node that they are on, and by the node of the leader that sends them their data.
type learners struct{ on, from map[string]int }

func (l learners) add(g *GroupPlacement, node string) {
	l.on[node]++
	l.from[g.Leader]++
}

// mayAdd reports whether maxPerNode allows one more learner of group g on node.
func (l learners) mayAdd(g *GroupPlacement, node string) bool {
	return l.on[node] < maxPerNode && l.from[g.Leader] < maxPerNode
}

// newCatchUps counts the existing learners. It skips those that cannot make progress, because their group has no leader or their
// node is suspect or full, so that they do not block others.
func newCatchUps(most int, states states, groups []GroupPlacement) *catchUps {
	t := &catchUps{
		most: most, groups: map[base.GroupID]bool{},
		allocated: learners{map[string]int{}, map[string]int{}}, added: learners{map[string]int{}, map[string]int{}},
	}
	for i := range groups {
		g := &groups[i]
		if g.Leader == "" || states.of(g.Leader) == NodeSuspect {
			continue
		}
		for j := range g.Replicas {
			r := &g.Replicas[j]
			if votes(r) || r.CaughtUp || r.Removed || !states.healthy(r) || states.unavailable(r.Node) {
				continue
			}
			t.allocate(g, r.Node)
			if r.Member {
				t.added.add(g, r.Node)
			}
		}
	}
	return t
}

func (t *catchUps) allocate(g *GroupPlacement, node string) {
	t.groups[g.ID] = true
	t.allocated.add(g, node)
}

func (t *catchUps) mayAllocate(g *GroupPlacement, node string) bool {
	return (t.groups[g.ID] || len(t.groups) < t.most) && t.allocated.mayAdd(g, node)
}
