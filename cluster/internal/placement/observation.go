package placement

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// catchUpEntries is how many log entries a replica may lag its leader and still count as caught up. The two report their
// positions at different moments, between which a busy group appends a few hundred entries. A lag of this size takes only
// milliseconds to clear.
const catchUpEntries = 1000

// Observation is the state of the cluster, as the planner and reports use it.
type Observation struct {
	State   *catalog.State
	Answers map[string][]replication.ReplicaStatus // the replica status of each node that answered
	// Interrupted says that the caller stopped waiting for the answers.
	Interrupted bool
	View        View
	// ShardBytes is the approximate size of one shard. It is 0 if it is unknown, or if groups must not be split for transfers.
	ShardBytes int64
	// Free is each node's free disk space above its reserve. If it is nil, large groups are always split before their transfer.
	Free map[string]int64
	// Abandoned are learners that count as lost, so that their groups can be split.
	Abandoned []replication.LocalReplica
	// Required maps each group to the log index that a replica must have applied to count as caught up. It may be nil.
	Required map[base.GroupID]uint64
	// SlowDisk means that the observing node writes its Raft log slowly. That suggests that all disks are slow, since a node with
	// the only slow disk soon gives up leading the catalog.
	SlowDisk bool
}

// MemberIDs returns the names of the members.
func MemberIDs(s *catalog.State) []string { return IDs(s.Members()) }

// IDs returns the names of nodes.
func IDs(nodes []catalog.NodeRecord) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

// Leader is the status of a replica that leads its group, and its node.
type Leader struct {
	*replication.ReplicaStatus
	Node string
}

// LeadersOf returns the leader of each group, according to the nodes' answers. If several replicas claim to lead a group, the one
// with the highest term wins.
func LeadersOf(answers map[string][]replication.ReplicaStatus) map[base.GroupID]Leader {
	leaders := map[base.GroupID]Leader{}
	for node, answer := range answers {
		for i := range answer {
			s := &answer[i]
			best, found := leaders[s.Group]
			if s.Leader == s.Replica && len(s.Voters) > 0 && (!found || s.Term > best.Term) {
				leaders[s.Group] = Leader{s, node}
			}
		}
	}
	return leaders
}

// Answered reports whether a node has answered.
func (o *Observation) Answered(node string) bool { _, found := o.Answers[node]; return found }

// Down reports whether a node does not answer and is down by gossip.
func (o *Observation) Down(node string) bool { return !o.Answered(node) && o.View.Down(node) }

// Inconclusive reports whether a group may appear leaderless only because the observation was interrupted: it has no known
// leader, although most of its replicas are on live nodes.
func (o *Observation) Inconclusive() bool {
	if !o.Interrupted {
		return false
	}
	leaders := LeadersOf(o.Answers)
	return slices.ContainsFunc(o.State.Groups(), func(g catalog.GroupRecord) bool {
		up := 0
		for _, r := range g.Replicas {
			if !o.Down(r.Node) {
				up++
			}
		}
		return leaders[g.Group].Node == "" && 2*up > len(g.Replicas)
	})
}

// AllLed reports whether every serving group with a replica on node has a leader among the nodes that answered.
func (o *Observation) AllLed(node string) bool {
	leaders := LeadersOf(o.Answers)
	return o.State.Founded() && !slices.ContainsFunc(o.State.Groups(), func(g catalog.GroupRecord) bool {
		_, has := g.On(node)
		return has && g.State == catalog.GroupServing && leaders[g.Group].Node == ""
	})
}

// Nodes returns the nodes as the planner sees them, given how long they have been down.
func (o *Observation) Nodes(d *FailureDetector, grace time.Duration) []shard.Node {
	var nodes []shard.Node
	takers := len(o.suppliers("")) // nodes that may get the replicas of others
	for _, n := range o.State.Members() {
		grace := o.graceOf(&n, grace)
		node := shard.Node{ID: n.ID, Zone: n.Zone, Calls: o.View.Calls[n.ID], ZoneRank: o.State.ZoneRank(n.ID)}
		switch {
		case o.Down(n.ID) && d.DownFor(n.ID, grace):
			node.State = shard.NodeGone
		case n.Drains() && o.Down(n.ID) && (n.State == catalog.ForcedDrain || takers >= Copies(o.State.Settings())):
			// Its replicas must move anyway, so there is no reason to wait for its return.
			node.State = shard.NodeGone
		case n.Drains() && !o.Down(n.ID):
			node.State = shard.NodeDraining
		case !o.Answered(n.ID) || d.Unstable(n.ID, grace):
			node.State = shard.NodeSuspect
		case o.View.Full[n.ID]:
			node.State = shard.NodeFull
		}
		nodes = append(nodes, node)
	}
	o.keepIrreplaceable(nodes)
	return nodes
}

// transientGrace is how long a transient node may be down before its replicas are replaced. It outlasts the restart of a container.
const transientGrace = 10 * time.Second

// graceOf returns how long a node may be down before its replicas are replaced. A transient node gets the shorter transientGrace,
// but only if enough other nodes can take its replicas.
func (o *Observation) graceOf(n *catalog.NodeRecord, usual time.Duration) time.Duration {
	if n.Kind != catalog.Transient || len(o.suppliers(n.ID)) < Copies(o.State.Settings()) {
		return usual
	}
	return min(usual, transientGrace)
}

// suppliers returns the members, other than except, that can take replicas: they answer, are not draining, and have disk space.
func (o *Observation) suppliers(except string) []string {
	return IDs(slices.DeleteFunc(o.State.Members(), func(n catalog.NodeRecord) bool {
		return n.ID == except || n.Drains() || !o.Answered(n.ID) || o.View.Full[n.ID]
	}))
}

// keepIrreplaceable changes one gone node back to suspect if no other node could take its replicas, that is, if the remaining
// nodes are fewer than a shard's replicas, and even in number. Removing its votes would not improve fault tolerance, and all
// its data would have to be transferred again when it returns. Among several gone nodes it picks the one with the most votes.
// An operator can still drain or remove the node.
func (o *Observation) keepIrreplaceable(nodes []shard.Node) {
	votes := map[string]int{}
	for _, answer := range o.Answers {
		for _, s := range answer {
			for _, m := range s.Voters {
				votes[m.Node]++
			}
		}
	}
	var best *shard.Node
	others := 0
	for i := range nodes {
		n := &nodes[i]
		record, _ := o.State.Node(n.ID)
		switch {
		case record.Drains():
		case n.State != shard.NodeGone:
			others++
		case votes[n.ID] > 0 && (best == nil || votes[n.ID] > votes[best.ID]):
			best = n
		}
	}
	if best != nil && others%2 == 0 && others < Copies(o.State.Settings()) {
		best.State = shard.NodeSuspect
	}
}

// LeaderCandidates returns a copy of nodes for choosing leaders. Nodes that refuse to lead are marked suspect in it, which keeps
// shard.Leaders from choosing them.
func (o *Observation) LeaderCandidates(nodes []shard.Node) []shard.Node {
	candidates := slices.Clone(nodes)
	for i := range candidates {
		if n := &candidates[i]; o.View.RefusesToLead[n.ID] && n.State == shard.NodeActive {
			n.State = shard.NodeSuspect
		}
	}
	return candidates
}

// Groups returns the groups that serve, as the planner sees them.
func (o *Observation) Groups() []shard.GroupPlacement {
	status := map[replication.LocalReplica]*replication.ReplicaStatus{}
	for _, answer := range o.Answers {
		for i, s := range answer {
			status[replication.LocalReplica{Group: s.Group, Replica: s.Replica}] = &answer[i]
		}
	}
	leaders := LeadersOf(o.Answers)
	var groups []shard.GroupPlacement
	for _, rec := range o.State.Groups() {
		if rec.State != catalog.GroupServing {
			continue
		}
		leader := leaders[rec.Group]
		g := shard.GroupPlacement{ID: rec.Group, Factor: Copies(o.State.Settings()), Shards: len(rec.Owned()), Leader: leader.Node}
		if rec.Group == base.CatalogGroup {
			g.Factor = MaxCatalog
		}
		g.Keep = min(g.Factor, o.minWorking(&rec))
		if leader.ReplicaStatus != nil {
			g.ConfigChange = leader.ConfigChange
		}
		g.Replicas = o.replicas(&rec, leader.ReplicaStatus, status)
		groups = append(groups, g)
	}
	return groups
}

// replicas returns the replicas of a group, including those that Raft has but the catalog does not. leader is nil if no leader
// is known.
func (o *Observation) replicas(rec *catalog.GroupRecord, leader *replication.ReplicaStatus, status map[replication.LocalReplica]*replication.ReplicaStatus) []shard.Replica {
	all := make([]shard.Replica, 0, len(rec.Replicas))
	at := map[uint64]int{}
	for i, r := range rec.Replicas {
		at[r.ID] = i
		all = append(all, shard.Replica{ID: r.ID, Node: r.Node, Lost: o.State.Lost(r)})
	}
	if leader == nil {
		return all
	}
	follows := func(r *shard.Replica) bool {
		s := status[replication.LocalReplica{Group: rec.Group, Replica: r.ID}]
		return caughtUp(leader, s) && s.Applied >= o.Required[rec.Group]
	}
	member := func(m replication.Member) *shard.Replica {
		i, found := at[m.Replica]
		if !found {
			i = len(all)
			all = append(all, shard.Replica{ID: m.Replica, Node: m.Node, Orphan: true})
		}
		all[i].Member = true
		return &all[i]
	}
	for _, m := range leader.Voters {
		r := member(m)
		r.Voter = true
		r.Behind = !follows(r)
	}
	for _, m := range leader.Learners {
		r := member(m)
		r.CaughtUp = !r.Orphan && !r.Lost && follows(r)
	}
	for _, id := range leader.Removed {
		if i, found := at[id]; found {
			all[i].Removed = true
		}
	}
	return all
}

// caughtUp reports whether a replica follows its leader and is at most catchUpEntries behind. status is nil if the replica
// did not report.
func caughtUp(leader, status *replication.ReplicaStatus) bool {
	switch {
	case status == nil || status.Leader != leader.Replica || status.Term != leader.Term:
		return false
	case leader.Applied > 0 && status.Applied == 0:
		return false
	}
	return status.Applied+catchUpEntries >= leader.Applied
}
