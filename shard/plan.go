package shard

import (
	"cmp"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Plan returns the next steps toward the target, at most one for each group,
// the most urgent first. leaders and target are those of Leaders and Target for
// the same nodes and groups. It keeps no state: execute these steps, or some of them, observe
// again, and plan again.
//
// It also reports whether a group is short: whether it lacks a voter, or has a dead one. If none is, all
// steps are for balance or to empty a draining node, and fewer groups change at a time.
//
// No step leaves a group that works with fewer working voters than a majority
// of its voters, and none takes away a healthy voter that has to be replaced
// before its replacement votes. DESIGN.md has the order of steps and why.
func Plan(nodes []Node, groups []GroupPlacement, target [][]string, leaders []string) (steps []Step, short bool) {
	states, most := statesOf(nodes), maxBalanced
	ranks := zoneRanksOf(nodes)
	var all []*groupPlan
	for i := range groups {
		c := newGroupPlan(states, &groups[i], target[i], leaders[i])
		c.wrongZone = ranks[leaders[i]] < ranks[groups[i].Leader]
		all = append(all, c)
		if c.short() {
			short, most = true, maxRepaired
		}
	}
	slices.SortStableFunc(all, func(a, b *groupPlan) int {
		return cmp.Or(cmp.Compare(a.urgency(), b.urgency()), cmp.Compare(a.tieBreak(), b.tieBreak()))
	})
	t := newCatchUps(most, states, groups)
	for _, c := range all {
		if step, ok := c.next(t); ok {
			steps = append(steps, step)
		}
	}
	return steps, short
}

// groupPlan compares one group with its target.
type groupPlan struct {
	states states
	g      *GroupPlacement
	want   []string
	leader string // wanted
	// wrongZone says that the wanted leader has a lower ZoneRank than the present one.
	wrongZone bool

	voters  int        // replicas whose vote raft counts
	healthy int        // voters that answer
	dead    []*Replica // voters that are lost for good
	surplus []*Replica // other voters that are not wanted
	ready   []*Replica // learners to promote
	joining int        // wanted replicas without a vote, but for those on unavailable nodes
	missing int        // wanted nodes without a voter
	blocked int        // missing voters whose nodes are unavailable
}

func newGroupPlan(states states, g *GroupPlacement, want []string, leader string) *groupPlan {
	c := &groupPlan{states: states, g: g, want: want, leader: leader}
	for i := range g.Replicas {
		r := &g.Replicas[i]
		wanted := c.wanted(r)
		switch {
		case !votes(r):
			if wanted && !states.unavailable(r.Node) {
				c.joining++
			}
			if wanted && r.Member && r.CaughtUp && states.of(r.Node) == NodeActive {
				c.ready = append(c.ready, r)
			}
			continue
		case states.dead(r):
			c.dead = append(c.dead, r)
		case !wanted:
			c.surplus = append(c.surplus, r)
		}
		c.voters++
		if states.healthy(r) {
			c.healthy++
		}
	}
	for _, node := range want {
		if r := states.replicaOn(g, node); r == nil || !votes(r) {
			c.missing++
			if states.unavailable(node) {
				c.blocked++
			}
		}
	}
	slices.SortFunc(c.dead, byID)
	slices.SortFunc(c.ready, byID)
	slices.SortFunc(c.surplus, func(a, b *Replica) int {
		return cmp.Or(cmp.Compare(c.dropRank(a), c.dropRank(b)), byID(a, b))
	})
	return c
}

func byID(a, b *Replica) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node)) }

// dropRank ranks replicas that are not wanted: the first is dropped first, the
// leader last.
func (c *groupPlan) dropRank(r *Replica) int {
	switch state := c.states.of(r.Node); {
	case r.Node == c.g.Leader:
		return 4
	case state == NodeSuspect:
		return 0
	case state == NodeDraining:
		return 1
	case state == NodeFull:
		return 2
	default:
		return 3
	}
}

// wanted reports whether a replica belongs to the target.
func (c *groupPlan) wanted(r *Replica) bool {
	return slices.Contains(c.want, r.Node) && c.states.replicaOn(c.g, r.Node) == r
}

// short reports whether the group lacks voters, or has dead ones.
func (c *groupPlan) short() bool { return len(c.dead) > 0 || c.voters < len(c.want) }

// urgency orders groups: those that miss voters by how many failures more they
// survive, then those on nodes that drain, then the others.
func (c *groupPlan) urgency() int {
	const many = 1 << 10
	if c.short() {
		return c.healthy - majority(c.voters)
	}
	for _, r := range c.surplus {
		if c.states.of(r.Node) == NodeDraining {
			return many
		}
	}
	return 2 * many
}

// tieBreak orders groups of the same urgency: the catalog first, as nothing can be repaired without
// it, and it is small.
func (c *groupPlan) tieBreak() int {
	if c.g.ID == base.CatalogGroup {
		return -1
	}
	return int(c.g.ID)
}

// step makes a step about a replica.
func (c *groupPlan) step(kind Kind, r *Replica) (Step, bool) {
	return Step{Kind: kind, Group: c.g.ID, Replica: r.ID, Node: r.Node, ConfigChange: c.g.ConfigChange}, true
}

// next returns the next step of the group.
func (c *groupPlan) next(t *catchUps) (Step, bool) {
	if len(c.want) == 0 || !c.led() {
		return Step{}, false
	}
	switch c.states.of(c.g.Leader) {
	case NodeSuspect:
		return Step{}, false
	case NodeGone, NodeDraining:
		if step, ok := c.evacuateLeader(); ok {
			return step, ok
		}
	}
	for _, try := range []func() (Step, bool){c.leadFromPreferredZone, c.deleteReplica, c.dropLearner, c.dropDead, c.dropSurplus, c.promote} {
		if step, ok := try(); ok {
			return step, ok
		}
	}
	if step, ok := c.add(t); ok {
		return step, ok
	}
	return c.balance(t)
}

// led reports whether a voter leads that is able to. Otherwise what was observed
// is old already.
func (c *groupPlan) led() bool {
	return slices.ContainsFunc(c.g.Replicas, func(r Replica) bool {
		return r.Node == c.g.Leader && votes(&r) && !r.Lost && !r.Orphan
	})
}

// deleteReplica deletes replicas from the catalog that raft does not have and that are
// not about to join.
func (c *groupPlan) deleteReplica() (Step, bool) {
	for i := range c.g.Replicas {
		if r := &c.g.Replicas[i]; !r.Member && !r.Orphan && (r.Removed || !c.wanted(r)) {
			return c.step(DeleteReplica, r)
		}
	}
	return Step{}, false
}

// dropLearner drops learners that are not wanted. They have no vote, so that
// is always safe.
func (c *groupPlan) dropLearner() (Step, bool) {
	for i := range c.g.Replicas {
		if r := &c.g.Replicas[i]; r.Member && !r.Voter && !c.wanted(r) {
			return c.step(RemoveMember, r)
		}
	}
	return Step{}, false
}

// dropDead drops a dead voter as soon as that gains something. Dropping one out of an even number raises the number
// of failures that the group survives; one out of an odd number does not. So the
// only one out of an odd number stays until its replacement is ready to vote, unless
// it stands in the way of that, the number is to shrink anyway, or the group is to be divided.
func (c *groupPlan) dropDead() (Step, bool) {
	for _, r := range c.dead {
		if r.Node == c.g.Leader {
			continue // its leadership has to be transferred first
		}
		gains := c.g.Large || c.voters%2 == 0 || len(c.dead) > 1 || len(c.ready) > 0 || c.voters > len(c.want) || slices.Contains(c.want, r.Node)
		// That there is a leader proves that a majority works, even if less seem
		// to: a node that was removed may still be running. Of that majority, a
		// lost replica cannot be one.
		proven := majority(c.voters)
		if !r.Lost {
			proven--
		}
		if gains && c.voters > 1 && max(c.healthy, proven) >= majority(c.voters-1) {
			return c.step(RemoveMember, r)
		}
	}
	return Step{}, false
}

// dropSurplus drops a voter that is not wanted, once there are more than
// wanted: when all wanted ones vote, or the number is even, in which case one
// less survives as many failures. While a voter is on a draining node, none goes if the group
// would have fewer than it has to keep. A healthy voter then also waits until the silent ones are back or replaced.
func (c *groupPlan) dropSurplus() (Step, bool) {
	if c.voters <= len(c.want) || c.missing > 0 && c.voters%2 != 0 {
		return Step{}, false
	}
	drains := slices.ContainsFunc(c.surplus, func(r *Replica) bool { return c.states.of(r.Node) == NodeDraining })
	for _, r := range c.surplus {
		left := c.healthy
		if c.states.healthy(r) {
			left--
		}
		if c.voters < 2 || left < majority(c.voters-1) {
			continue
		}
		kept := c.voters - len(c.dead) - 1
		if c.states.healthy(r) {
			kept = left
		}
		if drains && kept < c.g.Keep {
			continue
		}
		if r.Node == c.g.Leader {
			return c.transferLeader()
		}
		return c.step(RemoveMember, r)
	}
	return Step{}, false
}

// promote gives a learner a vote. Out of an even number of voters, that raises
// the number of failures the group survives. Out of an odd number it does not,
// and slows writes down; so then it has to be clear that another step will
// follow at once, or that none has to. The second copy does not wait for a third that
// is on an unavailable node. Either way a group that works (it has a leader) still does:
// there is one more voter that works, and the majority is larger by one at most.
//
// A leader that is to be replaced hands over first: else the number would be even until it has.
func (c *groupPlan) promote() (Step, bool) {
	if len(c.ready) == 0 {
		return Step{}, false
	}
	replaces := len(c.surplus)+len(c.dead) > 0 && c.voters >= len(c.want)
	if replaces && c.voters%2 != 0 && len(c.dead) == 0 && c.surplus[0].Node == c.g.Leader {
		if step, ok := c.transferLeader(); ok {
			return step, ok
		}
	}
	last := c.missing == 1 || c.voters == 1 && c.missing-c.blocked == 1
	if c.voters%2 == 0 || len(c.ready) > 1 || last || replaces {
		return c.step(Promote, c.ready[0])
	}
	return Step{}, false
}

// add allocates the next replica, or adds it as a learner: two at a time if voters have to come in pairs,
// else one.
func (c *groupPlan) add(t *catchUps) (Step, bool) {
	for i := range c.g.Replicas {
		r := &c.g.Replicas[i]
		if !r.Member && c.wanted(r) && c.states.of(r.Node) == NodeActive && t.added.mayAdd(c.g, r.Node) {
			t.added.add(c.g, r.Node)
			return c.step(AddLearner, r)
		}
	}
	atOnce := 1
	if c.voters%2 != 0 && c.voters < len(c.want) {
		atOnce = 2
	}
	for _, node := range c.want {
		if c.joining < atOnce && c.vacant(node) && t.mayAllocate(c.g, node) {
			t.allocate(c.g, node)
			return c.step(AllocateReplica, &Replica{Node: node})
		}
	}
	return Step{}, false
}

// vacant reports whether a node may get a replica: it works, and has none of
// any kind.
func (c *groupPlan) vacant(node string) bool {
	return c.states.of(node) == NodeActive &&
		!slices.ContainsFunc(c.g.Replicas, func(r Replica) bool { return r.Node == node })
}

// balance transfers leadership for the sake of balance, if the replicas are where they should be.
func (c *groupPlan) balance(t *catchUps) (Step, bool) {
	if c.missing > c.blocked || c.voters+c.blocked != len(c.want) || len(c.want) != len(c.g.Replicas) ||
		c.leader == c.g.Leader || t.transfers >= maxTransfers {
		return Step{}, false
	}
	step, ok := c.transferLeader()
	if ok {
		t.transfers++
	}
	return step, ok
}

// evacuateLeader transfers leadership off a node that drains or is gone: to the wanted leader, and off a
// gone node, though it still answers, to any healthy voter.
func (c *groupPlan) evacuateLeader() (Step, bool) {
	step, ok := c.transferLeader()
	if ok || c.states.of(c.g.Leader) == NodeDraining {
		return step, ok
	}
	for i := range c.g.Replicas {
		if r := &c.g.Replicas[i]; votes(r) && c.states.healthy(r) {
			return c.step(TransferLeader, r)
		}
	}
	return Step{}, false
}

// transferLeader transfers leadership to the wanted leader.
func (c *groupPlan) transferLeader() (Step, bool) {
	if c.leader == "" || c.leader == c.g.Leader {
		return Step{}, false
	}
	r := c.states.replicaOn(c.g, c.leader)
	if r == nil || !votes(r) || !c.states.healthy(r) {
		return Step{}, false
	}
	return c.step(TransferLeader, r)
}
