package cluster

import (
	"errors"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/testkit"
)

// A drain of leaders that finds no successor stays in force, so its error must not say "not applied".
func TestDrainLeadersOfTheOnlyNode(t *testing.T) {
	if testkit.Simulate(t, TestDrainLeadersOfTheOnlyNode) {
		return
	}
	h := newHarness(t)
	h.grow(1, 2)
	h.settled(2, 1, 1)
	c := h.nodes[0].get()
	err := c.DrainLeaders(h.ctx, "node-0")
	if e, ok := errors.AsType[*base.Error](err); !ok || e.Outcome != base.OutcomeUnknown || !errors.Is(err, base.ErrUnavailable) || !c.refusesToLead() {
		t.Errorf("%#v", err)
	}
}
