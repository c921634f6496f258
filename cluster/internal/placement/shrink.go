package placement

import (
	"slices"

	"github.com/distributedcache/cache/shard"
)

// keepIntactReplicas adjusts the steps that shrink a group, so that they cannot delete its last intact replica. A node that refuses
// to lead may have corrupt or diverged data, so its replica is removed first. A step is postponed if at least half of the
// remaining replicas would be on such nodes.
func (o *Observation) keepIntactReplicas(p *Plan) {
	steps := p.Steps[:0]
	for _, s := range p.Steps {
		s, unfit := o.shrink(p, s)
		if p.Unfit = append(p.Unfit, unfit...); len(unfit) == 0 {
			steps = append(steps, s)
		}
	}
	p.Steps = steps
}

// shrink returns the step to take in place of s, which may be s itself. If unfit is not empty, the step must wait for those nodes.
func (o *Observation) shrink(p *Plan, s shard.Step) (instead shard.Step, unfit []string) {
	if s.Kind != shard.RemoveMember {
		return s, nil
	}
	i := slices.IndexFunc(p.Groups, func(g shard.GroupPlacement) bool { return g.ID == s.Group })
	g, target := &p.Groups[i], p.Target[i]
	copies := slices.DeleteFunc(slices.Clone(g.Replicas), func(r shard.Replica) bool {
		return !r.Voter || r.Lost || r.Orphan || p.stateOf(r.Node) == shard.NodeGone
	})
	leaves := slices.IndexFunc(copies, func(r shard.Replica) bool { return r.ID == s.Replica })
	// A single extra voter normally means a move. With a target of one replica, a move looks like the last step of a shrink, so it
	// is checked too.
	shrinks := g.Voters() > len(target)+1
	if leaves < 0 || !shrinks && len(target) > 1 {
		return s, nil
	}
	// If the group can spare a healthy voter, it can spare an unfit one instead.
	if shrinks && p.stateOf(s.Node) == shard.NodeActive && !copies[leaves].Behind && !o.unfit(s.Node) {
		switch at := slices.IndexFunc(copies, func(r shard.Replica) bool { return o.unfit(r.Node) }); {
		case at < 0:
		case copies[at].Node == g.Leader: // wait until the unfit leader has handed over
			return s, []string{g.Leader}
		default:
			s.Replica, s.Node = copies[at].ID, copies[at].Node
			return s, nil
		}
	}
	if unfit = slices.DeleteFunc(slices.Clone(target), func(node string) bool { return !o.unfit(node) }); 2*len(unfit) < len(target) {
		return s, nil
	}
	return s, unfit
}

// unfit reports whether a node refuses to lead for a reason other than a full disk. A full disk does not block a shrink, which
// frees space, and shard.Target already drops the replicas on full nodes first.
func (o *Observation) unfit(node string) bool {
	return o.View.RefusesToLead[node] && !o.View.Full[node]
}

// stateOf returns the state of a node. A node that is not a member counts as gone.
func (p *Plan) stateOf(node string) shard.NodeState {
	if i := slices.IndexFunc(p.Nodes, func(n shard.Node) bool { return n.ID == node }); i >= 0 {
		return p.Nodes[i].State
	}
	return shard.NodeGone
}
