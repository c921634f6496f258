package shard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// NodeState says what a node may be used for.
type NodeState uint8

// The states of a node. A node that is missing from a function's nodes argument counts as NodeGone.
const (
	// NodeActive may get replicas and lead.
	NodeActive NodeState = iota
	// NodeSuspect is down, but may come back: it keeps its replicas and gets no new ones.
	NodeSuspect
	// NodeDraining is up, but its replicas have to be replaced elsewhere.
	NodeDraining
	// NodeGone is permanently down or removed, so its replicas must be replaced.
	NodeGone
	// NodeFull is up, but its disk is too full for writes. It gets no new replicas, and may lose some. A learner on it that cannot
	// catch up does not block other steps.
	NodeFull
)

// String returns "active", "suspect", "draining", "gone" or "full".
func (s NodeState) String() string {
	switch s {
	case NodeActive:
		return "active"
	case NodeSuspect:
		return "suspect"
	case NodeDraining:
		return "draining"
	case NodeFull:
		return "full"
	default:
		return "gone"
	}
}

// Node is a node as the planner sees it.
type Node struct {
	ID    string
	Zone  string // the failure domain; "" is a zone like any other
	State NodeState
	// Calls is the base-2 logarithm of the node's API calls per second, or 0 if there are few.
	Calls uint16
	// ZoneRank is not negative, and the same for all nodes of a zone. Zones with a lower rank lead, and get the
	// replicas that cannot be spread evenly.
	ZoneRank int
}

// Replica is one replica of a group, combining what the catalog and Raft know about it.
type Replica struct {
	ID   uint64
	Node string
	// Member means that the replica is in the Raft group, as a voter or a learner. It is false for a replica that only the
	// catalog lists, because it has yet to be added or was already removed.
	Member bool
	// Voter means that Raft counts the replica's vote. A member that is not a voter is a learner.
	Voter bool
	// Behind marks a voter that does not answer or lags far behind the leader. It may never catch up, so no step may rely on it.
	Behind bool
	// CaughtUp marks a learner that has nearly all of the leader's log.
	CaughtUp bool
	// Lost means that the replica's data is gone, for example after a disk wipe. It is treated like a replica on a gone node.
	Lost bool
	// Removed means that Raft has removed the replica, or refused to add it. Raft never accepts that ID again, so the replica can
	// only be deleted from the catalog.
	Removed bool
	// Orphan means that the replica is in the Raft group but not in the catalog, so its node does not run it.
	Orphan bool
}

// GroupPlacement is the observed state of a Raft group and its replicas. The group may be the catalog's.
type GroupPlacement struct {
	ID base.GroupID
	// Factor is the number of replicas that the group should have if there are enough nodes.
	Factor int
	// Shards is the group's number of shards, which is its weight for balancing. 0 counts as 1. The catalog has no weight.
	Shards int
	// Large means that the group must be split before its data is transferred. A split needs all replicas, so a dead voter is
	// removed before it is replaced.
	Large bool
	// Keep is how many healthy voters must remain after a removal, while one of the group's voters is on a draining node.
	// 0 allows the group to shrink to the size of its target.
	Keep int
	// Leader is the node that leads, or "" if none is known. The replicas' Raft state is known only if there is a leader.
	Leader string
	// ConfigChange is Raft's version number of the observed membership. Steps carry it, so that a step planned from an older
	// membership can be rejected.
	ConfigChange uint64
	Replicas     []Replica
}

// Voters returns the number of voting replicas.
func (g *GroupPlacement) Voters() (count int) {
	for i := range g.Replicas {
		if votes(&g.Replicas[i]) {
			count++
		}
	}
	return count
}

// weight returns the load that each of the group's replicas puts on its node, in shards.
func (g *GroupPlacement) weight() int {
	if g.ID == base.CatalogGroup {
		return 0
	}
	return max(g.Shards, 1)
}

// name describes the group for error messages, in terms of its shards.
func (g *GroupPlacement) name() string {
	shard, single := g.ID.Single()
	switch {
	case g.ID == base.CatalogGroup:
		return "the catalog"
	case single:
		return fmt.Sprintf("shard %d", shard)
	}
	return fmt.Sprintf("%d shards (group %d)", g.weight(), g.ID)
}

// After returns a copy of the group with the voters that it will have once step s has succeeded.
func (g GroupPlacement) After(s Step) GroupPlacement {
	g.Replicas = slices.Clone(g.Replicas)
	at := slices.IndexFunc(g.Replicas, func(r Replica) bool { return r.ID == s.Replica })
	switch s.Kind {
	case Promote:
		g.Replicas[at].Voter = true
	case RemoveMember:
		g.Replicas = slices.Delete(g.Replicas, at, at+1)
	case AllocateReplica, AddLearner, TransferLeader, DeleteReplica:
	}
	return g
}

// states looks up the states of nodes.
type states map[string]NodeState

func statesOf(nodes []Node) states {
	s := make(states, len(nodes))
	for _, n := range nodes {
		s[n.ID] = n.State
	}
	return s
}

func (s states) of(node string) NodeState {
	if state, ok := s[node]; ok {
		return state
	}
	return NodeGone
}

// dead reports whether a replica will never be of use again.
func (s states) dead(r *Replica) bool {
	return r.Lost || r.Orphan || s.of(r.Node) == NodeGone
}

// healthy reports whether a replica answers now, as far as is known.
func (s states) healthy(r *Replica) bool {
	state := s.of(r.Node)
	return !s.dead(r) && !r.Behind && (state == NodeActive || state == NodeDraining || state == NodeFull)
}

// keeps reports whether a replica may stay where it is.
func (s states) keeps(r *Replica) bool {
	state := s.of(r.Node)
	return !s.dead(r) && !r.Removed && (state == NodeActive || state == NodeSuspect || state == NodeFull)
}

// replicaOn returns the group's replica on node that may stay there, or nil. There should be at most one. If there are several,
// it prefers a voter, then a learner, and then the lowest ID.
func (s states) replicaOn(g *GroupPlacement, node string) *Replica {
	var best *Replica
	for i := range g.Replicas {
		r := &g.Replicas[i]
		if r.Node != node || !s.keeps(r) {
			continue
		}
		if best == nil || rank(r) < rank(best) || rank(r) == rank(best) && r.ID < best.ID {
			best = r
		}
	}
	return best
}

// rank orders replicas for replicaOn: voters first, then learners, then replicas that only the catalog lists.
func rank(r *Replica) int {
	switch {
	case r.Member && r.Voter:
		return 0
	case r.Member:
		return 1
	default:
		return 2
	}
}

// unavailable reports whether a node takes no new replica now.
func (s states) unavailable(node string) bool {
	return s.of(node) == NodeSuspect || s.of(node) == NodeFull
}

// votes reports whether raft counts the vote of a replica.
func votes(r *Replica) bool { return r.Member && r.Voter }

// majority returns the quorum size of n voters.
func majority(n int) int { return n/2 + 1 }

// minCopies is the number of voters that a group keeps if it has enough nodes, although the number is even. With a single
// voter, one more failure would lose acknowledged writes.
const minCopies = 2

// Voters returns how many voters a group should have: the largest odd number that exceeds neither factor nor nodes. If the smaller
// of the two is minCopies, it returns minCopies.
func Voters(factor, nodes int) int {
	n := min(factor, nodes)
	return max(n-1+n%2, min(minCopies, n))
}

// sortedNodes returns the nodes that may hold replicas, sorted by ID and without duplicates. It omits gone and draining nodes.
func sortedNodes(nodes []Node) []Node {
	var usable []Node
	for _, n := range nodes {
		if n.State == NodeActive || n.State == NodeSuspect || n.State == NodeFull {
			usable = append(usable, n)
		}
	}
	slices.SortStableFunc(usable, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(usable, func(a, b Node) bool { return a.ID == b.ID })
}
