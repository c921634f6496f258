package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestSuccessors(t *testing.T) {
	successors := func(all []string, of string) []string { return placement.Successors(all, of, maxWatched) }
	if got := successors([]string{"c", "a", "d", "b"}, "c"); !slices.Equal(got, []string{"d", "a", "b"}) {
		t.Errorf("of c: %q", got)
	}
	var many []string
	for i := range 40 {
		many = append(many, string(rune('A'+i)))
	}
	watchers := map[string]int{}
	for _, node := range many {
		for _, next := range successors(many, node) {
			watchers[next]++
		}
	}
	for _, node := range many {
		if watchers[node] != maxWatched {
			t.Errorf("%s is watched by %d nodes", node, watchers[node])
		}
	}
}

// TestKilledNodeIsNamed: by the others and in their alerts within seconds, until it is back; also if no majority is left.
func TestKilledNodeIsNamed(t *testing.T) {
	if testkit.Simulate(t, TestKilledNodeIsNamed) {
		return
	}
	const shards = 2
	h := newHarness(t)
	h.grow(3, shards)
	h.balanced(shards, 3, 3)
	named := func(limit time.Duration, by []*testNode, dead ...string) {
		t.Helper()
		testkit.Eventually(t, limit, fmt.Sprintf("%q to be named", dead), func() bool {
			for _, n := range by {
				down, members := n.get().Down()
				if members != 3 || !slices.Equal(down, dead) || slices.ContainsFunc(dead, func(id string) bool { return !n.alerts.raised(alertNodeDown + id) }) {
					return false
				}
			}
			return true
		})
	}
	const limit = 3 * time.Second
	h.nodes[2].kill()
	named(limit, h.nodes[:2], "node-2")
	leads, other := h.nodes[0], h.nodes[1] // the catalog, whose repairs wait for a majority
	testkit.Eventually(t, waitTimeout, "a node that leads the catalog", func() bool {
		if other.get().LeadsCatalog() {
			leads, other = other, leads
		}
		return leads.get().LeadsCatalog()
	})
	time.Sleep(10 * time.Second) // so that no round of repairs is about to begin
	other.kill()
	named(limit, []*testNode{leads}, other.cfg.NodeID, "node-2")
	other.start()
	h.nodes[2].start()
	named(waitTimeout, h.nodes)
}
