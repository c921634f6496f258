package cluster

import (
	"errors"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Of two drains at once only one leaves enough copies. One that began stops short of the
// last copies if another node dies, until it is forced.
func TestDrainsAtOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDrainsAtOnce) {
		return
	}
	const shards = 4
	h := newHarness(t)
	h.grow(4, shards)
	h.balanced(shards, 3, 3)
	errs := make(chan error, 2)
	for i := range 2 {
		go func() {
			errs <- h.nodes[2].get().Drain(h.ctx, h.nodes[i].cfg.NodeID, false, func(base.Progress) {})
		}()
	}
	if a, b := <-errs, <-errs; (a == nil) == (b == nil) || !errors.Is(errors.Join(a, b), base.ErrInvalid) {
		t.Fatalf("the first drain: %v, the second: %v", a, b)
	}
	testkit.Eventually(t, waitTimeout, "all copies", func() bool {
		infos, err := h.nodes[2].get().ShardInfos(h.ctx)
		return err == nil && !slices.ContainsFunc(infos, func(s base.ShardInfo) bool { return s.Missing != 0 })
	})
	for _, n := range h.nodes[:2] {
		if err := h.nodes[2].get().Drain(h.ctx, n.cfg.NodeID, true, func(base.Progress) {}); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(shards, 2, 2, "node-0", "node-1")
	testkit.Eventually(t, waitTimeout, "the missing copies to be told", func() bool {
		infos, err := h.nodes[2].get().ShardInfos(h.ctx)
		return err == nil && !slices.ContainsFunc(infos, func(s base.ShardInfo) bool { return s.Missing != 1 }) &&
			h.nodes[2].get().UnderReplicated() != "" && h.nodes[3].get().UnderReplicated() != ""
	})
}
