package shard

import (
	"cmp"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Leaders returns the node that should lead each group, in the order of groups, or "" if no replica of a group may lead.
//
// Only voters on active nodes may lead. Voters that stay in the target are preferred, and among them those with the lowest ZoneRank.
// The data groups are spread over the active nodes as evenly as these constraints allow, and the catalog does not count toward
// that balance. A leader that may stay is replaced only if the balance requires it.
//
// If one group has all shards, the node with the most calls leads it, and keeps it until another node has more than twice as many.
// Leaders does not move the catalog along with it, because that node requests the catalog's leadership itself (package cluster).
func Leaders(nodes []Node, groups []GroupPlacement, target [][]string) []string {
	l := newLeadership(nodes, groups, target)
	l.level()
	l.leadCatalog(groups)
	leaders := make([]string, len(groups))
	for g, n := range l.leads {
		if n >= 0 {
			leaders[g] = l.nodes[n]
		}
	}
	return leaders
}

// leadership is the working state of Leaders. Nodes are indexes into nodes, and groups are indexes into Leaders' argument.
type leadership struct {
	nodes    []string // the IDs of the active nodes, sorted
	order    []int    // the data groups, ordered by ID
	eligible [][]int  // by group: the nodes that may lead it
	leads    []int    // by group: the chosen leader, or -1
	led      [][]int  // by node: the data groups that it leads
	total    int      // the number of data groups that have a leader
}

func newLeadership(nodes []Node, groups []GroupPlacement, target [][]string) *leadership {
	l := &leadership{eligible: make([][]int, len(groups)), leads: make([]int, len(groups))}
	for _, n := range sortedNodes(nodes) {
		if n.State == NodeActive {
			l.nodes = append(l.nodes, n.ID)
		}
	}
	l.led = make([][]int, len(l.nodes))
	states, only := statesOf(nodes), onlyGroup(groups)
	ranks := zoneRanksOf(nodes)
	for i := range groups {
		l.leads[i] = -1
		l.eligible[i] = l.preferred(l.candidates(states, &groups[i], target[i]), ranks)
		if groups[i].ID != base.CatalogGroup {
			l.order = append(l.order, i)
		}
	}
	slices.SortStableFunc(l.order, func(a, b int) int { return cmp.Compare(groups[a].ID, groups[b].ID) })
	if only >= 0 && len(l.eligible[only]) > 0 {
		l.eligible[only] = []int{l.busiestCandidate(nodes, l.eligible[only], groups[only].Leader)}
	}
	for _, i := range l.order {
		if n, ok := l.mayStay(&groups[i], i); ok {
			l.lead(i, n)
		}
	}
	for _, i := range l.order {
		if l.leads[i] < 0 && len(l.eligible[i]) > 0 {
			l.lead(i, l.leastLoaded(i))
		}
	}
	return l
}

// mayStay returns the current leader of a group, and whether it may keep leading.
func (l *leadership) mayStay(g *GroupPlacement, group int) (node int, ok bool) {
	node, ok = slices.BinarySearch(l.nodes, g.Leader)
	return node, ok && slices.Contains(l.eligible[group], node)
}

// leastLoaded returns the group's candidate that leads the fewest groups.
func (l *leadership) leastLoaded(group int) int {
	return slices.MinFunc(l.eligible[group], func(a, b int) int { return len(l.led[a]) - len(l.led[b]) })
}

// leadCatalog chooses the catalog's leader, after all other leaders. Leading the catalog is little work, so it does not count
// toward the balance, and the current leader stays if it may.
func (l *leadership) leadCatalog(groups []GroupPlacement) {
	for i := range groups {
		if groups[i].ID != base.CatalogGroup || len(l.eligible[i]) == 0 {
			continue
		}
		if n, ok := l.mayStay(&groups[i], i); ok {
			l.leads[i] = n
		} else {
			l.leads[i] = l.leastLoaded(i)
		}
	}
}

// candidates returns the active nodes with an up-to-date voter of g. If any of them are in target, it returns only those.
func (l *leadership) candidates(states states, g *GroupPlacement, target []string) []int {
	var stay, all []int
	for n, id := range l.nodes {
		if r := states.replicaOn(g, id); r != nil && votes(r) && !r.Behind {
			all = append(all, n)
			if slices.Contains(target, id) {
				stay = append(stay, n)
			}
		}
	}
	if len(stay) > 0 {
		return stay
	}
	return all
}

// onlyGroup returns the index of the group that has all shards; -1 if there is none.
func onlyGroup(groups []GroupPlacement) int {
	only := -1
	for i := range groups {
		if groups[i].ID == base.CatalogGroup {
			continue
		}
		if only >= 0 {
			return -1
		}
		only = i
	}
	return only
}

// fewCalls is the base-2 logarithm of eight calls per second, the highest rate that Node.Calls reports as 0.
const fewCalls = 3

// busiestCandidate returns the candidate that should lead the only group: the one with the most calls, unless the current leader is
// within one level of it.
func (l *leadership) busiestCandidate(nodes []Node, candidates []int, leader string) int {
	calls := make(map[string]uint16, len(nodes))
	for _, n := range nodes {
		calls[n.ID] = max(n.Calls, fewCalls)
	}
	best := slices.MaxFunc(candidates, func(a, b int) int { return cmp.Compare(calls[l.nodes[a]], calls[l.nodes[b]]) })
	now, found := slices.BinarySearch(l.nodes, leader)
	if found && slices.Contains(candidates, now) && calls[l.nodes[best]] < calls[leader]+2 {
		return now
	}
	return best
}

// lead makes node the chosen leader of group.
func (l *leadership) lead(group, node int) {
	if old := l.leads[group]; old >= 0 {
		at := slices.Index(l.led[old], group)
		l.led[old] = slices.Delete(l.led[old], at, at+1)
	} else {
		l.total++
	}
	l.leads[group] = node
	l.led[node] = append(l.led[node], group)
}

// level balances leadership. It shifts groups along chains of transfers, away from nodes that lead too many and toward nodes that
// lead too few. It stops when no chain leads from such a node to one that leads at least two fewer groups, or the reverse.
//
// If a node is still above the bound then, no balanced assignment exists. Every node that a chain can reach from it leads at most
// one group fewer, and the groups that those nodes lead have no candidates elsewhere.
func (l *leadership) level() {
	if len(l.nodes) == 0 {
		return
	}
	least, most := aroundMean(float64(l.total) / float64(len(l.nodes)))
	for l.levelOne(int(most), int(least)) {
	}
}

// levelOne applies one chain of transfers, from a node that leads more than most groups, or to one that leads fewer than least.
// It reports whether it found a chain.
func (l *leadership) levelOne(most, least int) bool {
	all := make([]int, len(l.nodes))
	for i := range all {
		all[i] = i
	}
	slices.SortStableFunc(all, func(a, b int) int { return len(l.led[b]) - len(l.led[a]) })
	for _, from := range all {
		if len(l.led[from]) > most && l.chain(from, func(to int) bool { return len(l.led[to]) <= len(l.led[from])-2 }) {
			return true
		}
	}
	slices.Reverse(all)
	for _, to := range all {
		if len(l.led[to]) >= least {
			break
		}
		for i := len(all) - 1; i >= 0 && len(l.led[all[i]]) >= len(l.led[to])+2; i-- {
			if l.chain(all[i], func(n int) bool { return n == to }) {
				return true
			}
		}
	}
	return false
}

// chain finds the shortest chain of leadership transfers from the node from to a node for which wanted is true, and applies it.
// Among equally near nodes, it picks the one that leads the fewest groups. It reports whether a chain exists.
func (l *leadership) chain(from int, wanted func(node int) bool) bool {
	via := make([]int, len(l.nodes)) // by node: the group that it would take over
	for i := range via {
		via[i] = -1
	}
	seen := make([]bool, len(l.nodes))
	seen[from] = true
	for ring := []int{from}; len(ring) > 0; {
		var next []int
		for _, n := range ring {
			for _, g := range l.led[n] {
				for _, to := range l.eligible[g] {
					if !seen[to] {
						seen[to], via[to] = true, g
						next = append(next, to)
					}
				}
			}
		}
		slices.Sort(next)
		last := -1
		for _, n := range next {
			if wanted(n) && (last < 0 || len(l.led[n]) < len(l.led[last])) {
				last = n
			}
		}
		if last >= 0 {
			for n := last; n != from; {
				g := via[n]
				before := l.leads[g]
				l.lead(g, n)
				n = before
			}
			return true
		}
		ring = next
	}
	return false
}
