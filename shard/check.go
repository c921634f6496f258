package shard

import (
	"fmt"
	"math"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// CheckRemove returns nil if every group has a quorum without node, so that the node may be removed without a drain.
// The error wraps base.ErrInvalid if the node is unknown or is the last active one. It wraps base.ErrUnavailable if the removal
// would become possible after a drain, or after failed nodes have recovered.
func CheckRemove(nodes []Node, groups []GroupPlacement, node string) error {
	states := statesOf(nodes)
	if _, ok := states[node]; !ok {
		return fmt.Errorf("%w: there is no node %q", base.ErrInvalid, node)
	}
	others := 0
	for _, n := range nodes {
		if n.ID != node && (n.State == NodeActive || n.State == NodeFull) {
			others++
		}
	}
	if others == 0 {
		return fmt.Errorf("%w: without node %q, no active node is left", base.ErrInvalid, node)
	}
	for i := range groups {
		if err := checkGroup(states, &groups[i], node); err != nil {
			return err
		}
	}
	return nil
}

// ReplicasWithout returns the smallest number of replicas that any shard would have after node was drained, assuming that suspect
// nodes do not return. The catalog does not count.
func ReplicasWithout(nodes []Node, groups []GroupPlacement, node string) int {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		if nodes[i].ID == node || nodes[i].State == NodeSuspect {
			nodes[i].State = NodeGone
		}
	}
	states, target := statesOf(nodes), Target(nodes, groups)
	least := math.MaxInt
	for i := range groups {
		if groups[i].ID == base.CatalogGroup {
			continue
		}
		copies := 0
		for _, on := range target[i] {
			r := states.replicaOn(&groups[i], on)
			if states.of(on) == NodeActive || r != nil && votes(r) {
				copies++
			}
		}
		least = min(least, copies)
	}
	return least
}

// checkGroup is CheckRemove for one group.
func checkGroup(states states, g *GroupPlacement, node string) error {
	voters, healthy, on, healthyOn := 0, 0, 0, 0
	concerned := false
	for i := range g.Replicas {
		r := &g.Replicas[i]
		concerned = concerned || r.Node == node
		if !votes(r) {
			continue
		}
		voters++
		if r.Node == node {
			on++
		}
		if states.healthy(r) {
			healthy++
			if r.Node == node {
				healthyOn++
			}
		}
	}
	switch {
	case !concerned:
		return nil
	case g.Leader == "":
		// Without a leader, it is unknown which replicas vote.
		return fmt.Errorf("%w: %s without a leader; node %q cannot be removed until one is elected", base.ErrUnavailable, g.name(), node)
	case on == 0:
		return nil
	case voters == on:
		return fmt.Errorf("%w: node %q has the only replica of %s; drain it first", base.ErrUnavailable, node, g.name())
	case healthy < majority(voters):
		return fmt.Errorf("%w: only %d of %d voters of %s are healthy; bring some back before removing node %q",
			base.ErrUnavailable, healthy, voters, g.name(), node)
	case healthy-healthyOn < majority(voters):
		return fmt.Errorf("%w: without node %q, only %d of %d voters of %s would be healthy, which is not a quorum; drain it first",
			base.ErrUnavailable, node, healthy-healthyOn, voters, g.name())
	}
	return nil
}
