package placement

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/shard"
)

// Copies returns how many replicas a shard should have, if there are enough nodes. A replication factor of two means three,
// because two voters would survive no failure. A larger even factor is rounded down, since groups have an odd number of voters.
func Copies(s catalog.Settings) int {
	if s.Replication == 2 {
		return 3
	}
	return shard.Voters(s.Replication, catalog.MaxNodes)
}

// RequiredReplicas returns the number of replicas below which a shard is under-replicated. It is two for a replication factor of
// two, and otherwise equals Copies.
func RequiredReplicas(s catalog.Settings) int {
	return min(s.Replication, Copies(s))
}

// minWorking returns how many healthy replicas a group must keep when a replica on a draining node is removed. That is
// RequiredReplicas, or 0 if one of the group's nodes is drained by force.
func (o *Observation) minWorking(rec *catalog.GroupRecord) int {
	for _, r := range rec.Replicas {
		if n, _ := o.State.Node(r.Node); n.State == catalog.ForcedDrain {
			return 0
		}
	}
	return RequiredReplicas(o.State.Settings())
}

// MissingReplicas returns how many healthy voters a group lacks. The goal is as many voters as the active nodes allow, and for a
// group with shards at least RequiredReplicas.
func (o *Observation) MissingReplicas(g *shard.GroupPlacement) int {
	nodes := 0
	for _, n := range o.State.Members() {
		if n.State == catalog.Active {
			nodes++
		}
	}
	want := shard.Voters(g.Factor, nodes)
	if g.ID != base.CatalogGroup {
		want = max(want, RequiredReplicas(o.State.Settings()))
	}
	return max(0, want-workingVoters(g, o.Answered))
}

// workingVoters counts the voters of a group that keep up with the leader, on the nodes for which counts returns true.
func workingVoters(g *shard.GroupPlacement, counts func(node string) bool) (working int) {
	for _, r := range g.Replicas {
		if counts(r.Node) && r.Member && r.Voter && !r.Behind && !r.Lost && !r.Orphan {
			working++
		}
	}
	return working
}

// GroupsLackingVoters counts the groups, including the catalog's, that have fewer healthy voters than the live nodes could provide.
// Voters on draining nodes do not count.
func (o *Observation) GroupsLackingVoters() (groups int) {
	suppliers := len(o.suppliers(""))
	stays := func(node string) bool {
		n, _ := o.State.Node(node)
		return o.Answered(node) && !n.Drains()
	}
	for _, g := range o.Groups() {
		if workingVoters(&g, stays) < shard.Voters(g.Factor, suppliers) {
			groups++
		}
	}
	return groups
}

// UnderReplicated counts the shards that lack working voters, and reports whether the catalog does.
func (o *Observation) UnderReplicated(groups []shard.GroupPlacement) (shards int, ofCatalog bool) {
	for i := range groups {
		if o.MissingReplicas(&groups[i]) > 0 {
			shards += len(o.State.ShardsOf(groups[i].ID))
			ofCatalog = ofCatalog || groups[i].ID == base.CatalogGroup
		}
	}
	return shards, ofCatalog
}

// CheckReplicasWithout returns an error if shards would have fewer than RequiredReplicas healthy replicas without node.
// state is the current catalog, which may be newer than the Observation.
func (o *Observation) CheckReplicasWithout(state *catalog.State, node string, failures *FailureDetector, grace time.Duration) error {
	now := *o
	now.State = state
	nodes, want := now.Nodes(failures, grace), RequiredReplicas(state.Settings())
	left := shard.ReplicasWithout(nodes, now.Groups(), node)
	if left >= want {
		return nil
	}
	advice := "add a node first"
	var down []string
	for _, n := range nodes {
		if n.ID != node && (n.State == shard.NodeSuspect || n.State == shard.NodeGone) {
			down = append(down, n.ID)
		}
	}
	if len(down) > 0 {
		slices.Sort(down)
		advice = fmt.Sprintf("bring back node %s or add one first", strings.Join(down, " and "))
	}
	return fmt.Errorf("%w: without node %q, shards would have %d of the %d replicas that ReplicationFactor requires; %s, or force it",
		base.ErrInvalid, node, left, want, advice)
}

// AwaitsReplacement reports whether a group has no quorum without node now, but soon will. That is the case if another live node
// has a replica that is still catching up or is about to get one, or if an election is in progress. joining is the number of
// nodes that are joining the cluster, and can be expected to get replicas.
func (o *Observation) AwaitsReplacement(node string, joining int) bool {
	var nodes []shard.Node
	targets := joining
	for id := range o.Answers {
		nodes = append(nodes, shard.Node{ID: id})
		if record, _ := o.State.Node(id); record.State == catalog.Active {
			targets++
		}
	}
	hopeless := func(g shard.GroupPlacement) bool {
		runs := func(s replication.ReplicaStatus) bool { return s.Group == g.ID }
		if g.Leader == "" {
			return slices.ContainsFunc(g.Replicas, func(r shard.Replica) bool { return !slices.ContainsFunc(o.Answers[r.Node], runs) })
		}
		helps := func(r shard.Replica) bool { return o.Answered(r.Node) && r.Node != node && (!r.Voter || r.Behind) }
		return len(g.Replicas) >= shard.Voters(g.Factor, targets) && !slices.ContainsFunc(g.Replicas, helps)
	}
	groups := slices.DeleteFunc(o.Groups(), hopeless)
	return errors.Is(shard.CheckRemove(nodes, groups, node), base.ErrUnavailable)
}

// UnderReplicatedMessage returns the alert message for a number of under-replicated shards, or for an under-replicated catalog.
// It returns "" if nothing is under-replicated.
func UnderReplicatedMessage(shards int, ofCatalog bool) string {
	switch {
	case shards == 0 && ofCatalog:
		return "the cluster catalog is under-replicated; add a node or bring back the missing ones"
	case shards == 0:
		return ""
	}
	return fmt.Sprintf("%d shards have fewer healthy replicas than ReplicationFactor requires; add a node or bring back the missing ones", shards)
}

// ShardsLackingLiveReplicas counts the shards that have too few replicas on live nodes, even if replicas that are still catching up count.
func (v *View) ShardsLackingLiveReplicas(state *catalog.State) (count int) {
	for _, rec := range state.Groups() {
		working := 0
		for _, r := range rec.Replicas {
			if !v.Down(r.Node) && !state.Lost(r) {
				working++
			}
		}
		if working < RequiredReplicas(state.Settings()) {
			count += len(rec.Owned())
		}
	}
	return count
}
