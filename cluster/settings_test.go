package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestIgnoredOptions(t *testing.T) {
	have := base.ClusterSettings{ReplicationFactor: 3, DeadNodeGrace: time.Minute, Shards: 30}
	for _, test := range []struct {
		factor int
		grace  time.Duration
		want   []string
	}{
		{0, 0, nil},
		{3, time.Minute, nil},
		{5, 0, []string{"ReplicationFactor 5, the cluster has 3"}},
		{5, time.Hour, []string{"ReplicationFactor 5", "DeadNodeGrace 1h0m0s, the cluster has 1m0s"}},
	} {
		got := catalog.Ignored(base.ClusterSettings{ReplicationFactor: test.factor, DeadNodeGrace: test.grace}, have)
		if (got == "") != (test.want == nil) || slices.ContainsFunc(test.want, func(part string) bool { return !strings.Contains(got, part) }) {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

// A cluster of three copies gets five, and three again; nodes that ask for another number hear that it does not count.
func TestChangeSettings(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestChangeSettings) {
		return
	}
	const shards = 6
	h := newHarness(t)
	h.tune = func(c *Config) { c.Asked.ReplicationFactor = 5 }
	h.grow(5, shards)
	node := h.nodes[3]
	raised := func() bool { return node.alerts.raised(alertOptions) }
	testkit.Eventually(t, time.Minute, "an alert that 5 does not count", raised)
	copies := func(want int) func() bool {
		return func() bool {
			p := h.observe()
			for id, voters := range p.voters {
				if id != base.CatalogGroup && len(voters) != want {
					return false
				}
			}
			return len(p.voters) > 1 && p.learners == 0
		}
	}
	testkit.Eventually(t, 5*time.Minute, "three copies", copies(3))
	now, err := node.get().ChangeSettings(h.ctx, base.ClusterSettings{ReplicationFactor: 5, DeadNodeGrace: time.Minute})
	if want := (base.ClusterSettings{ReplicationFactor: 5, DeadNodeGrace: time.Minute, Shards: shards}); err != nil || now != want {
		t.Fatalf("%+v, %v", now, err)
	}
	testkit.Eventually(t, 5*time.Minute, "five copies", copies(5))
	testkit.Eventually(t, time.Minute, "the end of the alert", func() bool { return !raised() })
	for _, n := range h.all() {
		if grace := n.get().deadNodeGrace(); grace != time.Minute {
			t.Errorf("%s replaces nodes after %v", n.cfg.NodeID, grace)
		}
	}
	if _, err := node.get().ChangeSettings(h.ctx, base.ClusterSettings{Shards: shards + 1}); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("another number of shards: %v", err)
	}
	if _, err := h.nodes[0].get().ChangeSettings(h.ctx, base.ClusterSettings{ReplicationFactor: 3}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 5*time.Minute, "three copies again", copies(3))
}
