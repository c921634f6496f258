package shard

import (
	"cmp"
	"math"
	"slices"
)

const (
	// epsilon is the fraction by which a node's load may differ from its fair share before replicas are moved for balance.
	epsilon = 0.1
	// uneven is the factor by which a group's size may differ from the mean and still count as equal. An even split leaves some
	// groups with one extra shard, which does not justify a snapshot transfer.
	uneven = 1.25
)

// shares computes each node's fair share of the load, and the bounds lo and hi around it. The shares are equal, as far as the
// spread over zones allows.
//
// Spreading gives each zone a minimum and a maximum load. A bisection finds the load per node at which the zones' loads,
// clamped to these bounds, add up to the total.
func (p *placement) shares() {
	nodes, least, most := p.zoneBounds()
	inZone := func(zone int, level float64) float64 {
		return min(max(level*float64(nodes[zone]), least[zone]), most[zone])
	}
	total, all := 0.0, 1.0
	for _, s := range p.groups {
		total += float64(s.size * s.load)
		all += float64(s.load)
	}
	bottom, top := 0.0, all
	for range 80 { // enough halvings to exhaust the precision of a float64
		middle, sum := (bottom+top)/2, 0.0
		for z := range p.zones {
			sum += inZone(z, middle)
		}
		if sum < total {
			bottom = middle
		} else {
			top = middle
		}
	}
	small, mean, large := p.replicaLoads(total)
	p.share, p.lo, p.hi = make([]float64, len(p.nodes)), make([]float64, len(p.nodes)), make([]float64, len(p.nodes))
	for i, z := range p.zone {
		// Rounded, so that 9 is not 9.0000001, which would round up to 10.
		share := max(math.Round(inZone(z, top)/float64(nodes[z])*1e6)/1e6, 1e-6)
		p.share[i] = share
		replicas := math.Round(share/mean*1e4) / 1e4
		least, most := aroundMean(replicas)
		p.lo[i], p.hi[i] = least*small, most*large
	}
}

// aroundMean returns the whole-number range that counts as balanced for a node, given the mean per node. The range extends by
// epsilon in both directions, and at least to the neighboring integers.
func aroundMean(mean float64) (least, most float64) {
	return min(math.Floor(mean), math.Ceil(mean/(1+epsilon))), max(math.Ceil(mean), math.Floor(mean*(1+epsilon)))
}

// replicaLoads returns the smallest, mean and largest load of a data replica. The smallest and largest are clamped to within the
// factor uneven of the mean.
func (p *placement) replicaLoads(total float64) (small, mean, large float64) {
	replicas := 0
	small = math.Inf(1)
	for _, s := range p.groups {
		if s.load > 0 {
			replicas += s.size
			small, large = min(small, float64(s.load)), max(large, float64(s.load))
		}
	}
	if replicas == 0 {
		return 1, 1, 1
	}
	mean = total / float64(replicas)
	return max(small, mean/uneven), mean, min(large, mean*uneven)
}

// zoneBounds returns, for each zone, its number of nodes, and the minimum and maximum load that it can have if every group is
// spread over the zones as evenly as possible.
func (p *placement) zoneBounds() (nodes []int, least, most []float64) {
	nodes = make([]int, p.zones)
	for _, z := range p.zone {
		nodes[z]++
	}
	least, most = make([]float64, p.zones), make([]float64, p.zones)
	at := func(level int) (sum int) {
		for _, n := range nodes {
			sum += min(n, level)
		}
		return sum
	}
	for _, s := range p.groups {
		level := 0
		for level < s.size && at(level+1) <= s.size {
			level++
		}
		extra := s.size - at(level)
		for z, n := range nodes {
			must, may := p.extraReplicas(z, nodes, level, extra)
			least[z] += float64(min(n, level+must) * s.load)
			most[z] += float64(min(n, level+may) * s.load)
		}
	}
	return nodes, least, most
}

// balance moves replicas until each node is within its bounds, or until no single move reduces the imbalance without worsening
// the spread over zones. It terminates because every move reduces the imbalance.
func (p *placement) balance() {
	for p.balanceOne() {
	}
}

// balanceOne moves one replica away from a node above its upper bound, or else to a node below its lower bound.
// It reports whether it found a move.
func (p *placement) balanceOne() bool {
	givers, takers := p.byLoad()
	for _, from := range givers {
		if float64(p.load[from]) <= p.hi[from] {
			continue
		}
		for _, to := range takers {
			if p.move(from, to) {
				return true
			}
		}
	}
	for _, to := range takers {
		if float64(p.load[to]) >= p.lo[to] {
			continue
		}
		for _, from := range givers {
			if p.move(from, to) {
				return true
			}
		}
	}
	return false
}

// byLoad returns all nodes in two orders: givers starts with the most loaded, and takers with the least loaded.
func (p *placement) byLoad() (givers, takers []int) {
	for i := range p.nodes {
		givers = append(givers, i)
	}
	takers = slices.Clone(givers)
	slices.SortStableFunc(givers, func(a, b int) int { return cmp.Compare(p.marginalSaving(b, 1), p.marginalSaving(a, 1)) })
	slices.SortStableFunc(takers, func(a, b int) int { return cmp.Compare(p.marginalCost(a, 1), p.marginalCost(b, 1)) })
	return givers, takers
}

// move moves the most suitable replica from one node to another, and reports whether it found one. The move must reduce the
// imbalance, and must not worsen the group's spread over zones.
func (p *placement) move(from, to int) bool {
	if from == to || p.nodes[to].State != NodeActive || p.marginalCost(to, 1) >= p.marginalSaving(from, 1) {
		return false
	}
	zf, zt := p.zone[from], p.zone[to]
	var best *groupTarget
	for _, s := range p.groups {
		if !s.placed[from] || s.placed[to] || p.spreadGain(s, zf, zt) < 0 || p.gain(s, from, to) <= 0 {
			continue
		}
		if best == nil || p.better(s, best, from, to) {
			best = s
		}
	}
	if best == nil {
		return false
	}
	p.take(best, from)
	p.put(best, to)
	return true
}

// gain returns by how much a move reduces the imbalance.
func (p *placement) gain(s *groupTarget, from, to int) float64 {
	return float64(s.load) * (p.marginalSaving(from, s.load) - p.marginalCost(to, s.load))
}

// better reports whether group a should be moved rather than b. It prefers the lower cost, then the greater gain, and then the
// group whose rendezvous score improves more.
func (p *placement) better(a, b *groupTarget, from, to int) bool {
	if ca, cb := cost(a, from, to), cost(b, from, to); ca != cb {
		return ca < cb
	}
	if a.load != b.load {
		return p.gain(a, from, to) > p.gain(b, from, to)
	}
	return a.score[to]-a.score[from] > b.score[to]-b.score[from]
}

// cost ranks a move by the data transfer that it adds. It is 0 if the destination already has a replica, 1 if the move only
// redirects a transfer that is planned anyway, and 2 if it needs a new transfer.
func cost(s *groupTarget, from, to int) int {
	switch {
	case s.had[to]:
		return 0
	case !s.had[from]:
		return 1
	default:
		return 2
	}
}
