package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalogtest"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// All nodes with a whole copy share the reads of the others, but for those that are down, and each serves its zone.
func TestReaders(t *testing.T) {
	const nodes, group = 60, 0
	s, _ := catalogtest.FoundedOn(t, nodes, 1, 3, func(nodes []string) map[base.GroupID][]string {
		return map[base.GroupID][]string{group: nodes[:4], base.CatalogGroup: nodes[:3]} // the fourth is a new copy
	})
	refuse := map[string]bool{}
	readers := func(down ...string) map[string]int {
		view, count := &placement.View{Addrs: map[string]string{}, RefusesToLead: refuse}, map[string]int{}
		for _, n := range s.Nodes() {
			if !slices.Contains(down, n.ID) {
				view.Addrs[n.ID] = n.Addr
			}
		}
		for i := 4; i < nodes; i++ {
			count[placement.ReaderOf(s, view, fmt.Sprint("n", i), group)]++
		}
		return count
	}
	fair := func(count map[string]int, names ...string) {
		t.Helper()
		for _, name := range names {
			if count[name] < (nodes-4)/len(names)/2 || len(count) != len(names) {
				t.Errorf("reads go to %v, want a fair share for each of %v", count, names)
			}
		}
	}
	fair(readers(), "n0", "n1", "n2")
	fair(readers("n1"), "n0", "n2")
	fair(readers("n0", "n1", "n2"), "")

	refuse["n2"] = true
	fair(readers(), "n0", "n1")
	fair(readers("n0", "n1"), "n2")
	if node := placement.ReaderOf(s, &placement.View{Addrs: map[string]string{"n0": "a"}}, "n0", group); node != "" {
		t.Errorf("%s reads from itself", node)
	}
	all := s.Nodes()
	for i := range all {
		all[i].Zone = fmt.Sprint("zone ", min(i, 1))
	}
	if count := readers(); count["n0"] != 0 {
		t.Errorf("reads go to %v, want them in the zone of the callers", count)
	}
}

// TestNodesOf: callers learn on which nodes the data of a shard are, the leader first, without those that are down.
func TestNodesOf(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNodesOf) {
		return
	}
	const shards = 10
	h := newHarness(t)
	h.grow(5, shards)
	h.balanced(shards, 3, 5)
	c := h.all()[0].get()
	testkit.Eventually(t, time.Minute, "the nodes of all shards", func() bool {
		p := h.observe()
		for id := range base.ShardID(shards) {
			group, got := h.state().GroupOf(id).Group, c.NodesOf(id)
			if len(got) != 3 || got[0] != p.leaders[group] || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(p.voters[group]))) {
				return false
			}
		}
		return true
	})
	dead := h.all()[4]
	dead.kill()
	testkit.Eventually(t, time.Minute, "only nodes that are up", func() bool {
		for id := range base.ShardID(shards) {
			if nodes := c.NodesOf(id); len(nodes) < 2 || slices.Contains(nodes, dead.cfg.NodeID) {
				return false
			}
		}
		return true
	})
}
