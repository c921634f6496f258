package shard

import (
	"cmp"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Plan returns the next steps toward the target, at most one for each group, the most urgent first. target and leaders must be the
// results of Target and Leaders for the same nodes and groups. Plan keeps no state. The caller executes some or all of the steps,
// observes the cluster, and plans again.
//
// short reports whether any group lacks a voter or has a dead one. If it is false, all steps are for balance or for a drain, and
// fewer groups change at a time.
//
// No step leaves a working group with fewer healthy voters than a quorum. No step removes a healthy voter before its replacement
// votes. DESIGN.md explains the order of the steps.
func Plan(nodes []Node, groups []GroupPlacement, target [][]string, leaders []string) (steps []Step, short bool) {
	states, most := statesOf(nodes), maxBalanceGroups
	ranks := zoneRanksOf(nodes)
	var all []*groupPlan
	for i := range groups {
		c := newGroupPlan(states, &groups[i], target[i], leaders[i])
		c.wrongZone = ranks[leaders[i]] < ranks[groups[i].Leader]
		all = append(all, c)
		if c.short() {
			short, most = true, maxRepairGroups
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
	want   []string // the nodes that should have a replica
	leader string   // the node that should lead
	// wrongZone says that the wanted leader has a lower ZoneRank than the present one.
	wrongZone bool

	voters  int        // replicas whose vote raft counts
	healthy int        // voters that answer
	dead    []*Replica // voters that are permanently lost
	surplus []*Replica // other voters that are not wanted
	ready   []*Replica // caught-up learners that can be promoted
	joining int        // wanted replicas that do not vote yet, except on unavailable nodes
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

// dropRank orders unwanted replicas for removal. The lowest rank is removed first, and the leader last.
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

// urgency returns a group's priority, where lower is more urgent. Groups that lack voters come first, ordered by how many more
// failures they tolerate. Groups on draining nodes follow, and then all others.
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

// step returns a step of the given kind for replica r, and true.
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

// led reports whether the observed leader is an intact voter. If it is not, the observation is already outdated.
func (c *groupPlan) led() bool {
	return slices.ContainsFunc(c.g.Replicas, func(r Replica) bool {
		return r.Node == c.g.Leader && votes(&r) && !r.Lost && !r.Orphan
	})
}

// deleteReplica deletes a replica from the catalog if it is not in the Raft group and is not about to join it.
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

// dropDead removes a dead voter as soon as that helps. Removing one from an even number of voters raises the number of failures
// that the group tolerates, but removing one from an odd number does not. A single dead voter of an odd number therefore stays
// until its replacement is ready to vote. It goes earlier only if the replacement needs its node, or if the group is about to
// shrink or be split.
func (c *groupPlan) dropDead() (Step, bool) {
	for _, r := range c.dead {
		if r.Node == c.g.Leader {
			continue // its leadership has to be transferred first
		}
		gains := c.g.Large || c.voters%2 == 0 || len(c.dead) > 1 || len(c.ready) > 0 || c.voters > len(c.want) || slices.Contains(c.want, r.Node)
		// A leader proves that a quorum works, even if fewer voters appear healthy, since a removed node may still be running.
		// A lost replica cannot be part of that quorum, but any other dead voter may be.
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

// dropSurplus removes an unwanted voter while the group has more voters than its target. It waits until all wanted replicas vote,
// or until the number of voters is even, in which case one fewer tolerates as many failures. While a voter is on a draining node,
// no removal may leave fewer than Keep voters. The removal of a healthy voter then also waits until unresponsive voters are
// back or replaced.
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

// promote makes a caught-up learner a voter. With an even number of voters, that raises the number of failures that the group
// tolerates. With an odd number it does not, and it slows down writes. The promotion then happens only if another step will
// follow immediately, or if no more are needed. A second voter does not wait for a third on an unavailable node.
// A promotion never costs a working group its quorum, because it adds a healthy voter and raises the quorum by at most one.
//
// A leader that is to be replaced transfers its leadership first. Otherwise the number of voters would stay even until it has.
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

// add adds an allocated replica to the Raft group as a learner, or else allocates the next replica. A group gets two new replicas
// at a time if it needs both to keep an odd number of voters, and otherwise one.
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

// vacant reports whether a node may get a replica of the group: it is active, and has none yet, not even a lost one.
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

// evacuateLeader transfers leadership from a draining or gone node to the wanted leader. If that is not possible and the node is
// gone, although it still answers, any healthy voter will do.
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
