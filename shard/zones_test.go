package shard_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/shard"
)

// rankZone gives a node the rank that its zone has in a list.
func rankZone(n *shard.Node, zones []string) {
	n.ZoneRank = slices.Index(zones, n.Zone)
	if n.ZoneRank < 0 {
		n.ZoneRank = len(zones)
	}
}

func TestEarlierZonesGetExtraReplicasAndLeaders(t *testing.T) {
	var nodes []shard.Node
	for _, id := range []string{"a1", "a2", "a3", "b1", "b2", "b3"} {
		nodes = append(nodes, shard.Node{ID: id, Zone: id[:1]})
	}
	groups := founded(6, 3)
	for _, zones := range [][]string{{"a"}, {"b", "a"}} {
		replicas, led := map[string]int{}, map[string]int{}
		for i, n := range nodes {
			rankZone(&nodes[i], zones)
			replicas[n.ID] = 2
			if n.Zone == zones[0] {
				replicas[n.ID] = 4
				led[n.ID] = 2
			}
		}
		target := shard.Target(nodes, groups)
		if got := count(target); !reflect.DeepEqual(got, replicas) {
			t.Errorf("zones %v: replicas %v, want %v", zones, got, replicas)
		}
		groups = settled(groups, target, nil)
		if got := count([][]string{shard.Leaders(nodes, groups, target)}); !reflect.DeepEqual(got, led) {
			t.Errorf("zones %v: leaders %v, want %v", zones, got, led)
		}
	}
}

func TestMissingReplicaDoesNotDelayPreferredLeader(t *testing.T) {
	nodes := []shard.Node{{ID: "a", Zone: "a"}, {ID: "b", Zone: "b", ZoneRank: 1}, {ID: "c", Zone: "c", ZoneRank: 1}}
	groups := settled(founded(1, 3), [][]string{{"c", "a", "gone"}}, nil)
	target := shard.Target(nodes, groups)
	steps, _ := shard.Plan(nodes, groups, target, shard.Leaders(nodes, groups, target))
	if len(steps) != 1 || steps[0].Kind != shard.TransferLeader || steps[0].Node != "a" {
		t.Errorf("steps: %v", steps)
	}
}

// Random clusters come to rest after each change of the leader zones, led from their best replicas.
func TestLeaderZonesConverge(t *testing.T) {
	r := testkit.Rand(t)
	for i := range 60 {
		zones := 1 + oneOf(r, 3)
		w := newWorld(t, r, 2+oneOf(r, 7), zones, oneOf(r, 8), oneOf(r, 5))
		for range 2 {
			var listed []string
			for _, z := range r.Perm(zones)[:oneOf(r, zones)] {
				listed = append(listed, fmt.Sprint(z))
			}
			for _, n := range w.nodes {
				rankZone(&n.Node, listed)
			}
			w.settle(i)
			best := slices.MinFunc(w.nodes, func(a, b *simNode) int { return a.ZoneRank - b.ZoneRank }).ZoneRank
			for _, g := range w.observe() {
				if w.node(g.Leader).ZoneRank != best {
					t.Fatalf("world %d: group %+v on nodes %+v", i, g, w.observeNodes())
				}
			}
		}
	}
}
