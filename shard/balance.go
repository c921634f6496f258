package shard

import (
	"cmp"
	"math"
	"slices"
)

const (
	// epsilon is how far the load of a node may be off its fair share before any move for the sake of balance.
	epsilon = 0.1
	// uneven is how far the sizes of groups may be off their mean to count as equal: a division into equal groups
	// leaves some with a shard more, which is not worth a copy of their data.
	uneven = 1.25
)

// shares works out the fair share of each node: the same for all, as far as the spread over zones allows.
//
// The spread leaves a zone between least and most of the load. A level of load per node is looked for that,
// with these bounds, adds up to the whole load.
func (p *placement) shares() {
	nodes, least, most := p.zoneBounds()
	inZone := func(zone int, level float64) float64 {
		return min(max(level*float64(nodes[zone]), least[zone]), most[zone])
	}
	total, all := 0.0, 1.0
	for _, s := range p.shards {
		total += float64(s.size * s.load)
		all += float64(s.load)
	}
	bottom, top := 0.0, all
	for range 80 { // more than the bits of a float64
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

// aroundMean returns between which numbers each of several nodes has enough of something, of which they have so many
// on average.
func aroundMean(mean float64) (least, most float64) {
	return min(math.Floor(mean), math.Ceil(mean/(1+epsilon))), max(math.Ceil(mean), math.Floor(mean*(1+epsilon)))
}

// replicaLoads returns the mean load of the replicas of data, and those of a small and of a large one, which differ
// from it by uneven at most.
func (p *placement) replicaLoads(total float64) (small, mean, large float64) {
	replicas := 0
	small = math.Inf(1)
	for _, s := range p.shards {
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

// zoneBounds returns how many nodes each zone has, and between which and which load if
// every group is spread as evenly as that allows.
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
	for _, s := range p.shards {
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

// balance moves replicas until each node is within its bounds, or no single
// move that keeps the spread makes the imbalance smaller. Every move does, so
// it ends.
func (p *placement) balance() {
	for p.balanceOne() {
	}
}

// balanceOne makes one move away from a node over its bound, or else to one
// under it.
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

// byLoad returns the nodes with the most loaded first, and with the least.
func (p *placement) byLoad() (givers, takers []int) {
	for i := range p.nodes {
		givers = append(givers, i)
	}
	takers = slices.Clone(givers)
	slices.SortStableFunc(givers, func(a, b int) int { return cmp.Compare(p.less(b, 1), p.less(a, 1)) })
	slices.SortStableFunc(takers, func(a, b int) int { return cmp.Compare(p.more(a, 1), p.more(b, 1)) })
	return givers, takers
}

// move moves the most suitable group between two nodes, if that makes the
// imbalance smaller and no spread worse.
func (p *placement) move(from, to int) bool {
	if from == to || p.nodes[to].State != NodeActive || p.more(to, 1) >= p.less(from, 1) {
		return false
	}
	zf, zt := p.zone[from], p.zone[to]
	var best *shardPlacement
	for _, s := range p.shards {
		if !s.in[from] || s.in[to] || p.spreadGain(s, zf, zt) < 0 || p.gain(s, from, to) <= 0 {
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

// gain is by how much a move makes the imbalance smaller.
func (p *placement) gain(s *shardPlacement, from, to int) float64 {
	return float64(s.load) * (p.less(from, s.load) - p.more(to, s.load))
}

// better reports whether a is to be moved rather than b: the group that costs
// less, then the one that helps more, then the one that the hash would rather see there.
func (p *placement) better(a, b *shardPlacement, from, to int) bool {
	if ca, cb := cost(a, from, to), cost(b, from, to); ca != cb {
		return ca < cb
	}
	if a.load != b.load {
		return p.gain(a, from, to) > p.gain(b, from, to)
	}
	return a.score[to]-a.score[from] > b.score[to]-b.score[from]
}

// cost is 0 if a move brings a replica back to where it is, 1 if it only
// changes a plan, 2 if data moves.
func cost(s *shardPlacement, from, to int) int {
	switch {
	case s.had[to]:
		return 0
	case !s.had[from]:
		return 1
	default:
		return 2
	}
}
