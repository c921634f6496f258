package shard

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
)

// Target returns the nodes that should have a replica of each group, in the order of groups, with each list sorted by ID.
// The result depends only on the arguments, and not on their order. DESIGN.md describes the algorithm and why it converges.
//
// A group gets as many replicas as Voters returns for the number of nodes that are neither draining nor gone. Suspect nodes get no
// new replicas, so a group that would need one of them gets fewer for now. Without any usable node, a group gets none.
func Target(nodes []Node, groups []GroupPlacement) [][]string {
	p := newPlacement(nodes, groups)
	for _, s := range p.groups {
		p.trim(s)
	}
	for _, s := range p.groups {
		p.fill(s)
	}
	// Nothing moves for spread or balance while a node is suspect. It will soon be either back or gone, and each outcome calls for
	// a different placement.
	if !p.suspects {
		for _, s := range p.groups {
			p.spread(s)
		}
		p.balance()
	}
	target := make([][]string, len(groups))
	for _, s := range p.groups {
		target[s.index] = p.names(s)
	}
	return target
}

// placement is the working state of Target. Nodes and zones are identified by their index.
type placement struct {
	nodes    []Node
	zone     []int // by node: its zone
	zones    int   // the number of zones
	rank     []int // by zone: its Node.ZoneRank
	ranks    int   // the highest rank plus one
	suspects bool  // whether any node is suspect

	groups []*groupTarget // sorted by group ID, the catalog last

	// Loads, measured in shards and indexed by node:
	load  []int     // the total weight of its replicas in this placement
	share []float64 // its fair share; see shares
	lo    []float64 // balance brings the node to at least this
	hi    []float64 // and to at most this
}

// groupTarget is the working placement of one Raft group.
type groupTarget struct {
	index  int // the index in Target's groups argument
	group  base.GroupID
	load   int       // the load that one replica adds to its node: the group's shard count, or 0 for the catalog
	size   int       // wanted number of replicas
	had    []bool    // by node: it already has a replica that may stay
	voters int       // the number of voters among those replicas
	silent []int     // the suspect nodes that have such a voter
	stuck  []int     // suspect or full nodes that have a replica that does not vote yet
	placed []bool    // by node: this placement puts a replica there
	count  int       // the number of replicas in this placement
	zones  []int     // by zone: the number of replicas that this placement puts there
	score  []float64 // by node: its rendezvous score for the group
}

func newPlacement(nodes []Node, groups []GroupPlacement) *placement {
	p := &placement{nodes: sortedNodes(nodes)}
	number := map[string]int{}
	p.zone = make([]int, len(p.nodes))
	for i, n := range p.nodes {
		z, ok := number[n.Zone]
		if !ok {
			z = len(number)
			number[n.Zone] = z
			p.rank = append(p.rank, n.ZoneRank)
			p.ranks = max(p.ranks, n.ZoneRank+1)
		}
		p.zone[i] = z
		p.suspects = p.suspects || n.State == NodeSuspect
	}
	p.zones = len(number)
	p.load = make([]int, len(p.nodes))
	states := statesOf(p.nodes)
	for i := range groups {
		p.groups = append(p.groups, p.observe(states, i, &groups[i]))
	}
	slices.SortStableFunc(p.groups, func(a, b *groupTarget) int {
		return cmp.Or(min(b.load, 1)-min(a.load, 1), int(a.group)-int(b.group))
	})
	p.shares()
	return p
}

// observe returns a group's initial placement, which consists of its existing replicas. They may be more than it should have.
func (p *placement) observe(states states, index int, g *GroupPlacement) *groupTarget {
	n := len(p.nodes)
	s := &groupTarget{
		index: index, group: g.ID, load: g.weight(),
		had: make([]bool, n), placed: make([]bool, n), zones: make([]int, p.zones), score: make([]float64, n),
	}
	eligible := 0
	for i, node := range p.nodes {
		r := states.replicaOn(g, node.ID)
		s.had[i] = r != nil
		switch {
		case r == nil:
		case votes(r) || node.State == NodeActive:
			p.put(s, i)
		default:
			s.stuck = append(s.stuck, i)
		}
		if r != nil && votes(r) {
			s.voters++
			if node.State == NodeSuspect {
				s.silent = append(s.silent, i)
			}
		}
		if s.had[i] || node.State == NodeActive {
			eligible++
		}
		s.score[i] = score(node.ID, g.ID)
	}
	s.size = size(max(g.Factor, 1), n, eligible, s.count)
	if s.count >= s.size { // the group does not need the stuck learners, so they may stay and resume later
		for _, i := range s.stuck {
			p.put(s, i)
		}
	}
	return s
}

// size returns how many replicas a group should have. nodes is the number of usable nodes, eligible is how many of them have or
// can get a replica now, and have is the group's current number of replicas.
func size(factor, nodes, eligible, have int) int {
	full := Voters(factor, nodes)
	if eligible >= full {
		return full
	}
	// Some nodes cannot take a replica now. Keep the existing replicas, even if their number is even.
	return max(Voters(factor, eligible), min(have, full))
}

// score returns the rendezvous hash of a group on a node. Every node is equally likely to have the highest score, and a node's
// score does not depend on the other nodes.
func score(node string, group base.GroupID) float64 {
	name := binary.BigEndian.AppendUint16(append([]byte(node), 0), uint16(group))
	// Map 53 bits of the hash to the open interval (0, 1).
	unit := (float64(xxhash.Sum64(name)>>11) + 0.5) / (1 << 53)
	return -1 / math.Log(unit)
}

func (p *placement) names(s *groupTarget) []string {
	names := make([]string, 0, s.count)
	for i, in := range s.placed {
		if in {
			names = append(names, p.nodes[i].ID)
		}
	}
	return names
}

// put places a replica of a group on node.
func (p *placement) put(s *groupTarget, node int) {
	s.placed[node] = true
	s.count++
	s.zones[p.zone[node]]++
	p.load[node] += s.load
}

// take removes a group's replica from node.
func (p *placement) take(s *groupTarget, node int) {
	s.placed[node] = false
	s.count--
	s.zones[p.zone[node]]--
	p.load[node] -= s.load
}

// marginalCost returns the marginal cost, per shard, of adding a replica with the given load to a node. The cost is the increase in the
// imbalance, which is the sum of load*load/(2*share) over all nodes. A move reduces the imbalance if
// marginalCost(to) < marginalSaving(from).
func (p *placement) marginalCost(node, load int) float64 {
	return (float64(p.load[node]) + float64(load)/2) / p.share[node]
}

// marginalSaving returns the marginal saving, per shard, of removing a replica with the given load from a node.
func (p *placement) marginalSaving(node, load int) float64 {
	return (float64(p.load[node]) - float64(load)/2) / p.share[node]
}

// fixed reports whether a node keeps its replicas even if another placement would be better.
func (p *placement) fixed(node int) bool { return p.nodes[node].State == NodeSuspect }

// trim removes replicas from a group that has too many. It picks the zone with the most replicas, and there the most loaded node.
// During a move, this drops the old replica rather than the new one; see DESIGN.md. If the group has too many voters, those on
// suspect nodes go first, because the smaller group cannot afford an unresponsive voter.
func (p *placement) trim(s *groupTarget) {
	for _, node := range s.silent[:min(len(s.silent), max(s.voters-s.size, 0))] {
		p.take(s, node)
	}
	for s.count > s.size {
		worst := -1
		for i, in := range s.placed {
			if in && (worst < 0 || p.worse(s, i, worst)) {
				worst = i
			}
		}
		p.take(s, worst)
	}
}

// shrinks reports whether a group has more voters than a move would explain. With a single replica, a move cannot be distinguished
// from a shrink, and counts as one.
func (s *groupTarget) shrinks() bool { return s.voters > s.size+1 || s.size == 1 && s.voters == 2 }

// worse reports whether the replica on node a should be removed before the one on node b. A shrinking group leaves full nodes
// first. They could block its writes, and their data may be corrupt without other nodes being able to tell.
func (p *placement) worse(s *groupTarget, a, b int) bool {
	if p.fixed(a) != p.fixed(b) {
		return p.fixed(b)
	}
	if fullA, fullB := p.nodes[a].State == NodeFull, p.nodes[b].State == NodeFull; fullA != fullB && s.shrinks() {
		return fullA
	}
	if za, zb := p.addCost(s, p.zone[a]), p.addCost(s, p.zone[b]); za != zb {
		return za > zb
	}
	if la, lb := p.marginalSaving(a, s.load), p.marginalSaving(b, s.load); la != lb {
		return la > lb
	}
	return s.score[a] < s.score[b]
}

// fill adds the replicas that a group lacks. It falls back to a stuck learner, on a suspect or full node, only if no other node
// is available.
func (p *placement) fill(s *groupTarget) {
	for s.count < s.size {
		node := p.best(s)
		if node < 0 {
			break
		}
		p.put(s, node)
	}
	for _, node := range s.stuck {
		if s.count < s.size && !s.placed[node] {
			p.put(s, node)
		}
	}
}

// best returns the node that should get the group's next replica, or -1 if there is none. It considers only the zones with the
// fewest replicas of the group. There it picks the highest score among the nodes below their share, or else among those below
// their upper bound. If all are at their bound, it picks the least loaded node.
func (p *placement) best(s *groupTarget) int {
	free := func(i int) bool { return !s.placed[i] && p.nodes[i].State == NodeActive }
	fewest := math.MaxInt
	for i := range p.nodes {
		if free(i) {
			fewest = min(fewest, p.addCost(s, p.zone[i]))
		}
	}
	best, bestTier := -1, 0
	for i := range p.nodes {
		if !free(i) || p.addCost(s, p.zone[i]) != fewest {
			continue
		}
		tier := p.tier(i)
		switch {
		case best < 0 || tier < bestTier:
		case tier > bestTier:
			continue
		case tier == 2 && p.marginalCost(i, s.load) != p.marginalCost(best, s.load):
			if p.marginalCost(i, s.load) > p.marginalCost(best, s.load) {
				continue
			}
		case s.score[i] <= s.score[best]:
			continue
		}
		best, bestTier = i, tier
	}
	return best
}

// tier classifies a node's load: 0 if it is below its share, 1 if it is below its upper bound, and 2 otherwise.
func (p *placement) tier(node int) int {
	switch load := float64(p.load[node]); {
	case load < p.share[node]:
		return 0
	case load < p.hi[node]:
		return 1
	default:
		return 2
	}
}

// spread evens out a group's replicas over the zones. A replica moves to a zone with a free node if that zone has at least two
// fewer replicas, or has one fewer and a lower rank.
func (p *placement) spread(s *groupTarget) {
	for range s.count {
		to := p.best(s)
		if to < 0 {
			return
		}
		from := -1
		for i, in := range s.placed {
			if in && p.spreadGain(s, p.zone[i], p.zone[to]) > 0 && (from < 0 || p.worse(s, i, from)) {
				from = i
			}
		}
		if from < 0 {
			return
		}
		p.take(s, from)
		p.put(s, to)
	}
}
