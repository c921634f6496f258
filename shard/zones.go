package shard

import (
	"cmp"
	"slices"
)

// addCost orders the zones for a group's next replica, lowest first: by how many replicas of the group they have, and then by rank.
func (p *placement) addCost(s *groupTarget, zone int) int {
	return s.zones[zone]*p.ranks + p.rank[zone]
}

// spreadGain is positive if moving a replica between two zones improves the spread of its group, and negative if it worsens it.
func (p *placement) spreadGain(s *groupTarget, from, to int) int {
	if from == to {
		return 0
	}
	return p.addCost(s, from) - p.ranks - p.addCost(s, to)
}

// extraReplicas returns the minimum and maximum number of a group's extra replicas that a zone gets, each 0 or 1. The extra
// replicas are those left over once each zone has level replicas, or one on each of its nodes if it has fewer nodes.
// Zones with a lower rank get them first.
func (p *placement) extraReplicas(zone int, nodes []int, level, extra int) (least, most int) {
	before, equal := 0, 0
	for z, n := range nodes {
		switch {
		case n <= level:
		case p.rank[z] < p.rank[zone]:
			before++
		case p.rank[z] == p.rank[zone]:
			equal++
		}
	}
	switch {
	case before >= extra:
		return 0, 0
	case before+equal <= extra:
		return 1, 1
	}
	return 0, 1
}

// zoneRanks maps node IDs to their Node.ZoneRank.
type zoneRanks map[string]int

func zoneRanksOf(nodes []Node) zoneRanks {
	ranks := make(zoneRanks, len(nodes))
	for _, n := range nodes {
		ranks[n.ID] = n.ZoneRank
	}
	return ranks
}

// preferred keeps the candidates with the lowest rank.
func (l *leadership) preferred(candidates []int, ranks zoneRanks) []int {
	if len(candidates) == 0 {
		return nil
	}
	compare := func(a, b int) int { return cmp.Compare(ranks[l.nodes[a]], ranks[l.nodes[b]]) }
	best := slices.MinFunc(candidates, compare)
	return slices.DeleteFunc(candidates, func(n int) bool { return compare(n, best) > 0 })
}

// leadFromPreferredZone transfers leadership to a zone of a lower rank. Unlike balance, it does not wait for missing replicas.
func (c *groupPlan) leadFromPreferredZone() (Step, bool) {
	if !c.wrongZone {
		return Step{}, false
	}
	return c.transferLeader()
}
