package shard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// NodeState says what a node may be used for.
type NodeState uint8

// The states of a node. A node that is not in the list that a function is
// given counts as NodeGone.
const (
	// NodeActive may get replicas and lead.
	NodeActive NodeState = iota
	// NodeSuspect is down, but may come back: it keeps its replicas and gets no new ones.
	NodeSuspect
	// NodeDraining is up, but its replicas have to be replaced elsewhere.
	NodeDraining
	// NodeGone is down for good or removed: its replicas are to be replaced.
	NodeGone
	// NodeFull is up, but its disk takes no writes: it gets no replicas, and may give some
	// away. A learner on it that cannot catch up blocks no step.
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
	Zone  string // nodes that fail together; "" is a zone like any other
	State NodeState
	// Calls is the logarithm, to the base of two, of how many calls a second the callers of the
	// node make; 0 if there are few.
	Calls uint16
	// ZoneRank is not negative, and the same for all nodes of a zone. Zones with a lower rank lead, and get the
	// replicas that cannot be spread evenly.
	ZoneRank int
}

// Replica is one replica of a group, as the catalog and raft tell of it.
type Replica struct {
	ID   uint64
	Node string
	// Member: raft has it, as a voter or as a learner. A replica of the catalog
	// that raft does not have (yet, or any more) is no member.
	Member bool
	// Voter: raft counts its vote. A member that is no voter is a learner.
	Voter bool
	// Behind: a voter that does not answer, or lacks much of what the leader has. It may
	// never catch up, so nothing may rest on it.
	Behind bool
	// CaughtUp: a learner that has nearly everything that the leader has.
	CaughtUp bool
	// Lost: its disk was wiped. It counts as one on a gone node.
	Lost bool
	// Removed: raft has had it and removed it, or refused to add it. Such an id
	// never comes back, so the replica can only be forgotten.
	Removed bool
	// Orphan: raft has it, the catalog does not. Its node does not run it.
	Orphan bool
}

// GroupPlacement is a raft group with its replicas, as observed. That of the catalog is one
// too.
type GroupPlacement struct {
	ID base.GroupID
	// Factor is the number of replicas that the group should have if there are
	// nodes enough.
	Factor int
	// Shards is the number of shards that the group has, which nodes should have equally many of; 0 counts as 1.
	// The catalog has none.
	Shards int
	// Large says that the group has to be divided before its data are copied. All its replicas take part in that, so a dead
	// voter is dropped before it is replaced.
	Large bool
	// Keep is how many healthy voters a group has to have left if one is dropped while a
	// voter is on a draining node. 0 lets it go with as few as the target has.
	Keep int
	// Leader is the node that leads; "" if none is known. What raft says of
	// the replicas is only known with a leader.
	Leader string
	// ConfigChange is raft's number of the membership that was observed. Steps
	// carry it, so that one that was planned from an older membership can be
	// refused.
	ConfigChange uint64
	Replicas     []Replica
}

// Voters returns of how many replicas raft counts the votes.
func (g *GroupPlacement) Voters() (count int) {
	for i := range g.Replicas {
		if votes(&g.Replicas[i]) {
			count++
		}
	}
	return count
}

// weight is the part of the data that the group has, in shards.
func (g *GroupPlacement) weight() int {
	if g.ID == base.CatalogGroup {
		return 0
	}
	return max(g.Shards, 1)
}

// name returns what people know of a group: its shards.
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

// After returns the group with the voters that it has once a step has succeeded.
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

// replicaOn returns the replica of the group that counts on a node: there should
// be one at most, and if there are more, those with a vote, then those in raft,
// then the oldest go first. It returns nil if no replica there may stay.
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

// majority is the number of n voters that decide.
func majority(n int) int { return n/2 + 1 }

// minCopies is the number of voters that a group keeps even if that is not odd, while there are
// so many nodes: with fewer, a second failure would lose what was acknowledged.
const minCopies = 2

// Voters returns how many voters a group should have with so many nodes: the largest odd number, or
// minCopies.
func Voters(factor, nodes int) int {
	n := min(factor, nodes)
	return max(n-1+n%2, min(minCopies, n))
}

// sortedNodes returns the nodes in the order of their ids, each id once, gone
// and draining ones left out: those that replicas may be on.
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
