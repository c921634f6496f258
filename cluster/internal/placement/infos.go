package placement

import (
	"slices"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
)

// The states of nodes and shards as users see them.
const (
	NodeActive   = "active"
	NodeJoining  = "joining"
	NodeDraining = "draining"
	NodeFailed   = "failed"

	ShardServing     = "serving"
	ShardMoving      = "moving"
	ShardUnavailable = "unavailable"
)

// NodeInfos describes the participants, leaving their disk usage, versions and clock offsets unset. runs reports whether a node
// without replicas is running.
func (o *Observation) NodeInfos(runs func(node string) bool) (infos []base.NodeInfo) {
	leaders := map[string]int{}
	for _, g := range o.Groups() {
		leaders[g.Leader] += len(o.State.ShardsOf(g.ID))
	}
	for _, n := range o.State.Participants() {
		down := o.Down(n.ID)
		if !n.Member() {
			down = !runs(n.ID)
		}
		info := describe(o.State, n, down)
		info.Leaders = leaders[n.ID]
		infos = append(infos, info)
	}
	return infos
}

// CountStates returns the number of members in each state.
func (v *View) CountStates(state *catalog.State) map[string]int {
	counts := map[string]int{NodeActive: 0, NodeJoining: 0, NodeDraining: 0, NodeFailed: 0}
	for _, n := range state.Members() {
		counts[describe(state, n, v.Down(n.ID)).State]++
	}
	return counts
}

// describe returns the part of a NodeInfo that the catalog knows.
func describe(state *catalog.State, n catalog.NodeRecord, down bool) base.NodeInfo {
	info := base.NodeInfo{ID: n.ID, Addr: n.Addr, Zone: n.Zone, State: NodeActive}
	info.Transient, info.NoReplicas = n.Kind != catalog.Durable, n.Kind == catalog.NoReplicas
	for _, r := range state.ReplicasOf(n.ID) {
		if !state.Lost(r.Replica) {
			info.Shards += len(state.ShardsOf(r.Group))
		}
	}
	switch {
	case down:
		info.State = NodeFailed
	case n.Drains():
		info.State = NodeDraining
	case info.Shards == 0 && !info.NoReplicas:
		info.State = NodeJoining
	}
	return info
}

// ShardInfos describes the shards, ordered by number.
func (o *Observation) ShardInfos() []base.ShardInfo {
	var infos []base.ShardInfo
	for _, g := range o.Groups() {
		info := base.ShardInfo{Leader: g.Leader, State: ShardServing, Missing: o.MissingReplicas(&g), Group: int(g.ID)}
		for _, r := range g.Replicas {
			if !r.Orphan && !r.Lost {
				info.Replicas = append(info.Replicas, r.Node)
			}
			if !r.Member || !r.Voter || r.Orphan || r.Lost {
				info.State = ShardMoving
			}
		}
		if g.Leader == "" {
			info.State = ShardUnavailable
		}
		for _, s := range o.Answers[g.Leader] {
			if s.Group == g.ID {
				info.Applied, info.Clock = s.Applied, s.Clock
			}
		}
		for _, id := range o.State.ShardsOf(g.ID) {
			info.Shard = int(id)
			infos = append(infos, info)
		}
	}
	slices.SortFunc(infos, func(a, b base.ShardInfo) int { return a.Shard - b.Shard })
	return infos
}
