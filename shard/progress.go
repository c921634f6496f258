package shard

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Moves lists the differences between the groups and the target, with one move for each replica that is to be added or removed.
// From is the node whose replica goes, or "" if the move only adds one. To is the node that gets a replica, or "" if the move only
// removes one. The list is for operators, and Plan does not use it.
func Moves(nodes []Node, groups []GroupPlacement, target [][]string) (moves []base.Move) {
	states := statesOf(nodes)
	for i := range groups {
		c := newGroupPlan(states, &groups[i], target[i], "")
		var to, from []string
		for _, node := range c.want {
			if r := states.replicaOn(c.g, node); r == nil || !votes(r) {
				to = append(to, node)
			}
		}
		if len(c.want) > 0 { // with an empty target, the replicas have nowhere to go and stay
			for j := range c.g.Replicas {
				if r := &c.g.Replicas[j]; !c.wanted(r) {
					from = append(from, r.Node)
				}
			}
		}
		slices.Sort(to)
		slices.Sort(from)
		for k := range max(len(to), len(from)) {
			move := base.Move{Shard: int(c.g.ID)}
			if k < len(from) {
				move.From = from[k]
			}
			if k < len(to) {
				move.To = to[k]
			}
			moves = append(moves, move)
		}
	}
	return moves
}
