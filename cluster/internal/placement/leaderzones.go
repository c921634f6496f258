package placement

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/shard"
)

// maxSuccessorLag is how far a replica in a preferred zone may trail its leader and still take over. Behind a slow link, a
// few entries can take seconds, and Raft blocks writes until the successor has them all.
const maxSuccessorLag = 250 * time.Millisecond

// trails reports whether a node's replica of a group is more than maxSuccessorLag behind that of the leader.
func (o *Observation) trails(group base.GroupID, node, leader string) bool {
	clock := func(node string) time.Time {
		for _, s := range o.Answers[node] {
			if s.Group == group {
				return s.Clock.Time()
			}
		}
		return time.Time{}
	}
	return clock(leader).Sub(clock(node)) > maxSuccessorLag
}

// markTrailing returns a copy of groups for choosing leaders. In the copy, a replica in a more preferred zone than the leader's is
// marked Behind if it trails the leader.
func (o *Observation) markTrailing(groups []shard.GroupPlacement) []shard.GroupPlacement {
	groups = slices.Clone(groups)
	for i := range groups {
		g := &groups[i]
		g.Replicas = slices.Clone(g.Replicas)
		for j, r := range g.Replicas {
			if o.State.ZoneRank(r.Node) < o.State.ZoneRank(g.Leader) && o.trails(g.ID, r.Node, g.Leader) {
				g.Replicas[j].Behind = true
			}
		}
	}
	return groups
}

// toPreferredZone reports whether a step transfers leadership to a zone that is listed earlier.
func (p *Plan) toPreferredZone(s shard.Step) bool {
	rank := func(node string) int {
		if i := slices.IndexFunc(p.Nodes, func(n shard.Node) bool { return n.ID == node }); i >= 0 {
			return p.Nodes[i].ZoneRank
		}
		return 0
	}
	return s.Kind == shard.TransferLeader && slices.ContainsFunc(p.Groups, func(g shard.GroupPlacement) bool {
		return g.ID == s.Group && rank(s.Node) < rank(g.Leader)
	})
}

// transferCatalogLast moves a transfer of the catalog's leadership to a preferred zone to the end of the steps, because this node
// stops reconciling once it is done.
func (p *Plan) transferCatalogLast() {
	i := slices.IndexFunc(p.Steps, func(s shard.Step) bool { return s.Group == base.CatalogGroup && p.toPreferredZone(s) })
	if i >= 0 {
		step := p.Steps[i]
		p.Steps = append(slices.Delete(p.Steps, i, i+1), step)
	}
}

// CheckLeaderZone returns base.ErrInvalid if a node in a more preferred zone than that of node can lead the group.
func (o *Observation) CheckLeaderZone(leader Leader, node string) error {
	for _, m := range WithoutLaggards(*leader.ReplicaStatus, o.Answers).Voters {
		record, _ := o.State.Node(m.Node)
		fit := o.Answered(m.Node) && !o.View.RefusesToLead[m.Node] && !record.Drains()
		if fit && o.State.ZoneRank(m.Node) < o.State.ZoneRank(node) {
			return fmt.Errorf("%w: the leader zones (%s) prefer node %s to node %s; change them with Admin.SetLeaderZones (cachectl settings --leader-zones)",
				base.ErrInvalid, strings.Join(o.State.LeaderZones(), ","), m.Node, node)
		}
	}
	return nil
}
