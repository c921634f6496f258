package shard

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
)

// Target returns the wanted nodes of each group, in the order of groups, each
// sorted by id. It depends on nothing but its arguments, and not on their
// order. DESIGN.md has the algorithm and why it converges.
//
// A group gets as many replicas as Voters says for the nodes that are active or suspect; fewer for a
// while if suspect nodes, which get nothing new, are among those it would need.
// It gets none if there is no such node at all.
func Target(nodes []Node, groups []GroupPlacement) [][]string {
	p := newPlacement(nodes, groups)
	for _, s := range p.shards {
		p.trim(s)
	}
	for _, s := range p.shards {
		p.fill(s)
	}
	// Nothing moves for the sake of order while a node is suspect: it will be
	// back or gone soon, and each of the two wants another order.
	if !p.suspects {
		for _, s := range p.shards {
			p.spread(s)
		}
		p.balance()
	}
	target := make([][]string, len(groups))
	for _, s := range p.shards {
		target[s.index] = p.names(s)
	}
	return target
}

// placement is a placement that is being worked out. Nodes, zones and shards
// are numbers here.
type placement struct {
	nodes    []Node
	zone     []int // of each node
	zones    int
	rank     []int // of each zone
	ranks    int   // the highest rank plus one
	suspects bool

	shards []*shardPlacement // sorted by group, the catalog last

	// In shards, by node:
	load  []int     // its replicas in this placement
	share []float64 // its fair share; see shares
	lo    []float64 // balance brings the node to at least this
	hi    []float64 // and to at most this
}

// shardPlacement is the placement of one shard.
type shardPlacement struct {
	index  int // among the groups
	group  base.GroupID
	load   int    // what a replica adds to the load of a node: its shards, none for the catalog
	size   int    // wanted number of replicas
	had    []bool // by node: there is a replica that may stay
	voters int    // replicas that may stay, and vote
	silent []int  // the suspect nodes of these
	stuck  []int  // nodes that are suspect or full, to which one was on its way
	in     []bool // by node: placed there
	count  int    // how many of in
	zones  []int  // by zone: how many of in
	score  []float64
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
		p.shards = append(p.shards, p.observe(states, i, &groups[i]))
	}
	slices.SortStableFunc(p.shards, func(a, b *shardPlacement) int {
		return cmp.Or(min(b.load, 1)-min(a.load, 1), int(a.group)-int(b.group))
	})
	p.shares()
	return p
}

// observe starts from what a group has, which may be more than it should.
func (p *placement) observe(states states, index int, g *GroupPlacement) *shardPlacement {
	n := len(p.nodes)
	s := &shardPlacement{
		index: index, group: g.ID, load: g.weight(),
		had: make([]bool, n), in: make([]bool, n), zones: make([]int, p.zones), score: make([]float64, n),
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
	if s.count >= s.size { // nothing waits for those that are stuck, so they may continue later
		for _, i := range s.stuck {
			p.put(s, i)
		}
	}
	return s
}

// size is the number of replicas that a group should have, of which it has
// some, with so many nodes in all and so many that may have one.
func size(factor, nodes, eligible, have int) int {
	full := Voters(factor, nodes)
	if eligible >= full {
		return full
	}
	// Suspect nodes are missing. What is there stays, odd or not.
	return max(Voters(factor, eligible), min(have, full))
}

// score is the rendezvous hash of a shard on a node: each of several nodes has the highest one with the same
// probability, whatever other nodes there are.
func score(node string, group base.GroupID) float64 {
	name := binary.BigEndian.AppendUint16(append([]byte(node), 0), uint16(group))
	// 53 bits in the middle of (0, 1), never 0 and never 1.
	unit := (float64(xxhash.Sum64(name)>>11) + 0.5) / (1 << 53)
	return -1 / math.Log(unit)
}

func (p *placement) names(s *shardPlacement) []string {
	names := make([]string, 0, s.count)
	for i, in := range s.in {
		if in {
			names = append(names, p.nodes[i].ID)
		}
	}
	return names
}

func (p *placement) put(s *shardPlacement, node int) {
	s.in[node] = true
	s.count++
	s.zones[p.zone[node]]++
	p.load[node] += s.load
}

func (p *placement) take(s *shardPlacement, node int) {
	s.in[node] = false
	s.count--
	s.zones[p.zone[node]]--
	p.load[node] -= s.load
}

// more and less are the changes of the sum of load*load/(2*share) over all nodes, the imbalance, for each shard of a
// replica that a node gets or gives away. A move makes the sum smaller if more(to) < less(from).
func (p *placement) more(node, load int) float64 {
	return (float64(p.load[node]) + float64(load)/2) / p.share[node]
}

func (p *placement) less(node, load int) float64 {
	return (float64(p.load[node]) - float64(load)/2) / p.share[node]
}

// fixed reports whether a node keeps what it has whatever is better.
func (p *placement) fixed(node int) bool { return p.nodes[node].State == NodeSuspect }

// trim takes replicas out of a group that has more than it should: in the zone
// that has most of them, on the node that is loaded most. If a move is under
// way, this never is the replica that was added by it: see DESIGN.md.
// Of too many voters those on suspect nodes go first: a smaller group has no vote to spare.
func (p *placement) trim(s *shardPlacement) {
	for _, node := range s.silent[:min(len(s.silent), max(s.voters-s.size, 0))] {
		p.take(s, node)
	}
	for s.count > s.size {
		worst := -1
		for i, in := range s.in {
			if in && (worst < 0 || p.worse(s, i, worst)) {
				worst = i
			}
		}
		p.take(s, worst)
	}
}

// shrinks reports whether a group has more voters than a move explains. The move of a single copy cannot be told from a shrinking.
func (s *shardPlacement) shrinks() bool { return s.voters > s.size+1 || s.size == 1 && s.voters == 2 }

// worse reports whether a replica on a should go before one on b. A group that shrinks leaves full nodes first: with them it might take
// no writes, and their data may be wrong, which others cannot see of a full node.
func (p *placement) worse(s *shardPlacement, a, b int) bool {
	if p.fixed(a) != p.fixed(b) {
		return p.fixed(b)
	}
	if fullA, fullB := p.nodes[a].State == NodeFull, p.nodes[b].State == NodeFull; fullA != fullB && s.shrinks() {
		return fullA
	}
	if za, zb := p.addCost(s, p.zone[a]), p.addCost(s, p.zone[b]); za != zb {
		return za > zb
	}
	if la, lb := p.less(a, s.load), p.less(b, s.load); la != lb {
		return la > lb
	}
	return s.score[a] < s.score[b]
}

// fill adds the replicas that a group lacks. One that has not arrived yet on a node
// that is suspect is not counted, unless there is no other node.
func (p *placement) fill(s *shardPlacement) {
	for s.count < s.size {
		node := p.best(s)
		if node < 0 {
			break
		}
		p.put(s, node)
	}
	for _, node := range s.stuck {
		if s.count < s.size && !s.in[node] {
			p.put(s, node)
		}
	}
}

// best returns the node that should have one more replica of a shard: in a zone
// that has fewest of them, the highest score of those that are under their
// share; if there are none, of those under the bound; if there are none, the
// node that is loaded least. It returns -1 if there is no node.
func (p *placement) best(s *shardPlacement) int {
	free := func(i int) bool { return !s.in[i] && p.nodes[i].State == NodeActive }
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
		case tier == 2 && p.more(i, s.load) != p.more(best, s.load):
			if p.more(i, s.load) > p.more(best, s.load) {
				continue
			}
		case s.score[i] <= s.score[best]:
			continue
		}
		best, bestTier = i, tier
	}
	return best
}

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

// spread moves replicas of a shard from zones that have two or more of them
// than another zone that has a node for it, or one more than such a zone of a lower rank.
func (p *placement) spread(s *shardPlacement) {
	for range s.count {
		to := p.best(s)
		if to < 0 {
			return
		}
		from := -1
		for i, in := range s.in {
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
