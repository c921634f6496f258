package sites

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests use the operator's world for procedures that need a cluster.

const plainSeed, encryptedSeed = 2, 3

func (w *world) mustRun(script ...string) {
	w.t.Helper()
	w.run(script...)
	if w.violation != "" {
		w.t.Fatal(w.report())
	}
}

func TestRecoveredStandbyStaysAStandby(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRecoveredStandbyStaysAStandby) {
		return
	}
	w := newWorld(t, plainSeed, [2]int{1, 3})
	b := w.sites[1]
	must(t, w.loseQuorum(b))
	time.Sleep(15 * time.Second)
	diagnosis, err := b.admin().Diagnose(t.Context())
	must(t, err)
	if advice := diagnosis.Problems[0].Do; !strings.Contains(advice, "--standby") || strings.Contains(advice, "--recover") {
		t.Errorf("the advice is: %s", advice)
	}
	must(t, b.recoverFirstNode())
	if !w.standbyFollows() {
		t.Errorf("the recovered site does not follow: %+v", b.status())
	}
}

func TestStandbyWhoseNodesDiffer(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStandbyWhoseNodesDiffer) {
		return
	}
	w := newWorld(t, encryptedSeed, [2]int{1, 3})
	b := w.sites[1]
	b.wipe()
	b.nodes[0].delay = time.Hour
	b.nodes[1].delay = 0
	b.nodes[2].delay = time.Minute
	b.nodes[2].ownKey = true
	must(t, b.start(true))
	diagnosis, err := b.admin().Diagnose(t.Context())
	must(t, err)
	if !slices.ContainsFunc(diagnosis.Problems, func(p cache.Problem) bool { return p.Name == "standby_unready" && p.Node == "b2" }) {
		t.Errorf("the node without the primary's key is not reported: %+v", diagnosis.Problems)
	}
	mistake := cache.NewRequestID()
	w.ledger.pay(t.Context(), w.sites[0], mistake)
	b.stopNode(0)
	time.Sleep(90 * time.Second)
	if paid, ok := w.readReceipts(b); !ok || paid[mistake] || b.status().Delay != time.Hour {
		t.Errorf("the delay has ended with its node: %+v", b.status())
	}
}

func TestOperatorOnSixNodes(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestOperatorOnSixNodes) {
		return
	}
	newWorld(t, plainSeed, [2]int{6, 6}).mustRun("switch b", "restart b", "force a", "wipe b", "restore a", "rebuild b", "drill b")
}

func TestBoundIsSuspendedWithoutAQuorum(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBoundIsSuspendedWithoutAQuorum) {
		return
	}
	w := newWorldWith(t, 1, traits{maxLag: usualMaxLag}, [2]int{3, 1}, 0)
	a := w.sites[0]
	time.Sleep(usualMaxLag)
	a.archive.down.Store(true)
	time.Sleep(usualMaxLag)
	if w.accepts(a) {
		t.Fatalf("a node accepts payments beyond the bound: %+v", a.status())
	}
	must(t, w.loseQuorum(a))
	_, err := a.admin().SuspendMaxLag(t.Context())
	must(t, err)
	if _, err := a.admin().ResumeMaxLag(t.Context()); !errors.Is(err, cache.ErrIndeterminate) {
		t.Errorf("resuming without two of the nodes: %v", err)
	}
	_, err = a.admin().SuspendMaxLag(t.Context())
	must(t, err)

	a.quorumLost = false
	must(t, a.start(false))
	time.Sleep(15 * time.Second)
	for i, c := range a.caches() {
		if _, err := c.Put(t.Context(), cache.K("job", ""), nil); err != nil {
			t.Errorf("node %d has not learned of the suspension: %v", i, err)
		}
	}
	_, err = a.admin().ResumeMaxLag(t.Context())
	must(t, err)
	if w.accepts(a) {
		t.Error("a node accepts payments after the bound was resumed")
	}
}
