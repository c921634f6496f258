package cluster

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// interruptFinalization returns a cluster whose last node recorded the decision to finalize, marked its own directory, and died.
func interruptFinalization(t *testing.T) (h *harness, survivor *Cluster, dead *testNode) {
	h = newHarness(t)
	h.grow(3, 2)
	h.settled(2, 3, 3)
	survivor, dead = h.nodes[0].get(), h.nodes[2]
	if err := dead.store.MarkFormat(base.NewestFormat); err != nil {
		t.Fatal(err)
	}
	dead.stop()
	decide := func(nodes []string) error {
		_, err := survivor.edit(h.ctx, func(s *catalog.State) ([]base.Write, error) { return s.DecideFormat(base.NewestFormat, nodes) })
		return err
	}
	if err := decide(survivor.Members()[:2]); !errors.Is(err, base.ErrConflict) {
		t.Fatalf("a decision without a node that has just joined: %v", err)
	}
	if err := decide(survivor.Members()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * stableTime)
	if s := survivor.UpgradeStatus(h.ctx); !s.Finalizing || s.Finalized || s.RollbackTo != "" || survivor.Finalized() {
		t.Fatalf("status: %+v", s)
	}
	return h, survivor, dead
}

func (h *harness) awaitFinalized() {
	h.t.Helper()
	for _, n := range h.running() {
		testkit.Eventually(h.t, waitTimeout, "finalization to complete", func() bool { return n.get().UsesFormat(base.NewestFormat) })
		if n.store.ClusterFormat() != base.NewestFormat {
			h.t.Errorf("the previous release could still open the directory of %s", n.cfg.NodeID)
		}
	}
}

func TestInterruptedFinalizationCompletes(t *testing.T) {
	testkit.CITier(t)
	t.Run("the node returns", testkit.Bubble(func(t *testing.T) {
		h, survivor, dead := interruptFinalization(t)
		var failure *base.Error
		if err := survivor.Finalize(h.ctx); !errors.As(err, &failure) || failure.Outcome != base.OutcomeUnknown {
			t.Errorf("Finalize: %v, want an unknown outcome", err)
		}
		old := founder{ID: "old", Directory: strings.Repeat("a", 32), Addr: "old:1"}
		if _, err := survivor.addMember(h.ctx, &joinRequest{Node: old}, base.Format030); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("a node of the previous release joins: %v", err)
		}
		dead.cfg.HoldFormat = true // too late
		dead.start()
		h.awaitFinalized()
	}))
	t.Run("the node is removed", testkit.Bubble(func(t *testing.T) {
		h, survivor, dead := interruptFinalization(t)
		if err := survivor.Remove(h.ctx, dead.cfg.NodeID, true); err != nil {
			t.Fatal(err)
		}
		h.awaitFinalized()
	}))
}

func TestHoldFormatVetoesEveryRaise(t *testing.T) {
	if testkit.Simulate(t, TestHoldFormatVetoesEveryRaise) {
		return
	}
	h := newHarness(t)
	h.grow(1, 2)
	h.tune = func(cfg *Config) { cfg.HoldFormat = true }
	h.grow(1, 2)
	for _, f := range formats() {
		err := h.nodes[0].get().raise(h.ctx, f.number)
		if !errors.Is(err, base.ErrUnavailable) || !strings.Contains(err.Error(), "node-1 holds the format") {
			t.Errorf("format %d: %v", f.number, err)
		}

	}
	for _, n := range h.all() {
		if n.store.FormatRaised() || n.get().catalog.State().DecidedFormat() != catalog.Format {
			t.Errorf("%s has stored something despite the veto", n.cfg.NodeID)
		}
	}
}

// A node of a release before the previous one is refused, also if it is too old to describe itself.
func TestOlderReleasesAreRefused(t *testing.T) {
	for _, newest := range []int{base.Format020, base.Format030, base.Format050, base.PreviousFormat} {
		nodes := describeAll([]string{"old"}, func(string, byte) ([]byte, error) {
			if newest == base.Format020 {
				return nil, base.ErrInvalid
			}
			return json.Marshal(base.NodeFormat{NewestFormat: newest})
		})
		if nodes[0] != (base.NodeFormat{Node: "old", NewestFormat: newest}) {
			t.Errorf("%+v, want newest format %d", nodes[0], newest)
		}
		if veto := vetoes(nodes, base.NewestFormat, true); !strings.Contains(veto, "node old runs an older release") {
			t.Errorf("newest format %d: veto %q", newest, veto)
		}
		if err := checkReleases(nodes...); errors.Is(err, base.ErrInvalid) != (newest < base.PreviousFormat) {
			t.Errorf("newest format %d: %v", newest, err)
		}
	}
	if err := checkReleases(base.NodeFormat{Node: "down", Error: "no response"}); err != nil {
		t.Errorf("a node that is down: %v", err)
	}
}

// A finalization that 0.3.0 has begun completes at the format of 0.3.0, and the next one is still completed after it.
func TestFinalizationsCompleteOneAfterAnother(t *testing.T) {
	if testkit.Simulate(t, TestFinalizationsCompleteOneAfterAnother) {
		return
	}
	h := newHarness(t)
	h.grow(1, 2)
	c := h.nodes[0].get()
	for _, step := range []struct {
		format   uint32
		rollback string
	}{{base.Format030, "0.6.0"}, {base.Format040, "0.6.0"}, {base.Format050, "0.6.0"}, {base.Format060, "0.6.0"}, {base.Format070, ""}} {
		if _, err := c.edit(h.ctx, func(s *catalog.State) ([]base.Write, error) { return s.DecideFormat(step.format, c.Members()) }); err != nil {
			t.Fatal(err)
		}
		if s := c.UpgradeStatus(h.ctx); s.RollbackTo != step.rollback {
			t.Errorf("after the decision for format %d: %+v", step.format, s)
		}
		time.Sleep(stableTime)
		if s := c.UpgradeStatus(h.ctx); s.Format != int(step.format) || s.Nodes[0].Format != s.Format || s.RollbackTo != step.rollback {
			t.Errorf("format %d: %+v", step.format, s)
		}
	}
}

func TestFirstFormatSuitsEveryFounder(t *testing.T) {
	for _, c := range []struct {
		other base.NodeFormat
		want  int
	}{
		{base.NodeFormat{NewestFormat: 6}, 6},
		{base.NodeFormat{Error: "down"}, 6},
		{base.NodeFormat{NewestFormat: 6, HoldFormat: true}, 5},
		{base.NodeFormat{NewestFormat: 5}, 5},
		{base.NodeFormat{NewestFormat: 5, HoldFormat: true}, 4},
		{base.NodeFormat{NewestFormat: 2}, 4},
	} {
		if got := firstFormat([]base.NodeFormat{{NewestFormat: 6}, c.other}, 0); got != c.want {
			t.Errorf("with %+v: format %d, want %d", c.other, got, c.want)
		}
	}
}

func TestFormatTableMatchesTheRelease(t *testing.T) {
	all := formats()
	if all[len(all)-1].number != base.NewestFormat {
		t.Errorf("formats %+v, but the newest is %d", all, base.NewestFormat)
	}
}
