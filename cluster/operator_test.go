package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func (h *harness) setFactor(factor int) {
	h.t.Helper()
	if _, err := h.running()[0].get().ChangeSettings(h.ctx, base.ClusterSettings{ReplicationFactor: factor}); err != nil {
		h.t.Fatal(err)
	}
}

// The catalog shrinks from five replicas to three. These have to be the three that work.
func TestDrainBesideADeadNodeKeepsASpareVote(t *testing.T) {
	if testkit.Simulate(t, TestDrainBesideADeadNodeKeepsASpareVote) {
		return
	}
	h := newHarness(t)
	h.tune = func(cfg *Config) { cfg.DeadNodeGrace = time.Hour }
	h.grow(5, 1)
	h.settled(1, 3, 5)
	h.nodes[4].kill()
	c := h.nodes[0].get()
	if err := c.Drain(h.ctx, "node-3", false, func(base.Progress) {}); err != nil {
		t.Fatal(err)
	}
	time.Sleep(stableTime)
	h.nodes[1].kill()
	if _, err := c.readCatalog(h.ctx); err != nil {
		t.Errorf("after one more failure: %v", err)
	}
}

// A drain that stands still says why, and goes on once the cause is gone.
func TestDrainSaysWhyItWaits(t *testing.T) {
	causes := map[string]struct{ begin, end func(*harness) }{
		"node node-2 is not responding":         {func(h *harness) { h.nodes[2].kill() }, func(h *harness) { h.nodes[2].start() }},
		"too few nodes can hold the 5 replicas": {func(h *harness) { h.setFactor(5) }, func(h *harness) { h.setFactor(3) }},
	}
	for want, cause := range causes {
		t.Run(want, testkit.Bubble(func(t *testing.T) {
			h := newHarness(t)
			h.tune = func(cfg *Config) { cfg.DeadNodeGrace = time.Hour }
			h.grow(4, 8)
			h.balanced(8, 3, 3)
			c := h.nodes[0].get()
			if _, err := c.beginDrain(h.ctx, "node-3", false); err != nil {
				t.Fatal(err)
			}
			cause.begin(h)
			ctx, cancel := context.WithTimeout(h.ctx, giveUpTimeout)
			defer cancel()
			var last base.Progress
			note := func(p base.Progress) { last = p }
			err := c.Drain(ctx, "node-3", false, note)
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) || !strings.Contains(last.Waits, want) {
				t.Errorf("%+v, %v", last, err)
			}
			cause.end(h)
			if err := c.Drain(h.ctx, "node-3", false, note); err != nil || last.Waits != "" || last.Done != last.Total {
				t.Errorf("without the cause: %+v, %v", last, err)
			}
		}))
	}
}

// A node that has just joined has nothing yet, but moves go on between the answer of CanStop and the stop.
func TestCanStopLooksAhead(t *testing.T) {
	if testkit.Simulate(t, TestCanStopLooksAhead) {
		return
	}
	h := newHarness(t)
	h.grow(3, 1)
	h.setFactor(1)
	h.settled(1, 1, 3)
	h.grow(1, 1)
	c := h.nodes[3].get()
	if check, err := c.CanStop(h.ctx, "node-3", nil); err != nil || check.OK || !strings.Contains(check.Reason, "drain it first") {
		t.Errorf("%+v, %v", check, err)
	}
	if err := c.Drain(h.ctx, "node-3", false, func(base.Progress) {}); err != nil {
		t.Fatal(err)
	}
	if check, err := c.CanStop(h.ctx, "node-3", nil); err != nil || !check.OK {
		t.Errorf("after the drain: %+v, %v", check, err)
	}
}

// No order and no report fails because a connection breaks.
func TestRequestsOutlastAConnection(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRequestsOutlastAConnection) {
		return
	}
	h := newHarness(t)
	h.tune = func(cfg *Config) { cfg.Report = func(context.Context, []byte) ([]byte, error) { return nil, nil } }
	h.grow(3, 1)
	h.settled(1, 3, 3)
	h.net.SetLatency(time.Millisecond)
	c := h.nodes[0].get()
	breakSoon := func() {
		time.Sleep(stableTime)
		time.AfterFunc(time.Millisecond/4, h.net.CutAll)
	}
	breakSoon()
	if check, err := c.CanStop(h.ctx, "node-1", nil); err != nil || !check.OK {
		t.Errorf("CanStop: %+v, %v", check, err)
	}
	breakSoon()
	for _, a := range c.AskAll(h.ctx, nil) {
		if a.Err != nil {
			t.Errorf("the report of %s: %v", a.Node, a.Err)
		}
	}
	breakSoon()
	if err := c.Raise(h.ctx, base.Format010); err != nil {
		t.Errorf("the format: %v", err)
	}
	breakSoon()
	if err := c.DrainLeaders(h.ctx, "node-1"); err != nil {
		t.Errorf("DrainLeaders: %v", err)
	}
}

// A number of groups may become impossible after its call has ended. It must not keep the cluster from choosing one.
func TestImpossibleGroupsAreForgotten(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestImpossibleGroupsAreForgotten) {
		return
	}
	h := newHarness(t)
	h.grow(4, 4)
	h.balanced(4, 3, 3)
	c := h.nodes[0].get()
	if _, err := c.edit(h.ctx, func(s *catalog.State) ([]base.Write, error) { return s.WantGroups(1) }); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * regroupingBackoff)
	if wanted, waits := h.state().Regrouping().Wanted, c.wakeReconciler(h.ctx); wanted != 0 || waits != "" {
		t.Errorf("%d groups are wanted: %s", wanted, waits)
	}
}
