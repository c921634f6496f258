package placement

import (
	"slices"

	"github.com/distributedcache/cache/shard"
)

// keepSoundCopies changes the steps that shrink a group, so that they cannot delete its last sound copy: the data of a node that
// refuses to lead may be damaged or outvoted. Such a node loses its vote first. A step that would leave the group to such nodes waits.
func (o *Observation) keepSoundCopies(p *Plan) {
	steps := p.Steps[:0]
	for _, s := range p.Steps {
		s, unfit := o.shrink(p, s)
		if p.Unfit = append(p.Unfit, unfit...); len(unfit) == 0 {
			steps = append(steps, s)
		}
	}
	p.Steps = steps
}

// shrink returns the step that is taken in the place of s, or the unfit nodes for which s has to wait.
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
	// One voter too many is a move. The move of a single copy cannot be told from the last step of a shrinking.
	shrinks := g.Voters() > len(target)+1
	if leaves < 0 || !shrinks && len(target) > 1 {
		return s, nil
	}
	// The group can spare the vote of a replica that works, and so it can spare any other.
	if shrinks && p.stateOf(s.Node) == shard.NodeActive && !copies[leaves].Behind && !o.unfit(s.Node) {
		switch at := slices.IndexFunc(copies, func(r shard.Replica) bool { return o.unfit(r.Node) }); {
		case at < 0:
		case copies[at].Node == g.Leader: // it hands over by itself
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

// unfit reports whether a node refuses to lead. A full disk does not count, as fewer copies make room; shard.Target avoids it.
func (o *Observation) unfit(node string) bool {
	return o.View.RefusesToLead[node] && !o.View.Full[node]
}

// stateOf returns the state of a node; one that is no member is gone.
func (p *Plan) stateOf(node string) shard.NodeState {
	if i := slices.IndexFunc(p.Nodes, func(n shard.Node) bool { return n.ID == node }); i >= 0 {
		return p.Nodes[i].State
	}
	return shard.NodeGone
}
