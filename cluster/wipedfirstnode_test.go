package cluster

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// wipedFirstNode returns three nodes, of which the first has no peers, has lost its disk, and is not running.
func wipedFirstNode(t *testing.T) *harness {
	const shards = 2
	h := newHarness(t)
	h.grow(3, shards)
	h.balanced(shards, 3, 3)
	h.nodes[0].kill()
	h.nodes[0].wipe()
	return h
}

func (n *testNode) fenced() error { return n.get().host.Load().Err() }

// logStateIfFailed logs what each node knows about its cluster, and about another one.
func (h *harness) logStateIfFailed() {
	if !h.t.Failed() {
		return
	}
	h.t.Logf("the time is %v", time.Now())
	for _, n := range h.all() {
		if !n.up() {
			h.t.Logf("%s is down", n.cfg.NodeID)
			continue
		}
		c := n.get()
		h.t.Logf("%s: cluster %s, members %v, serving %t, fenced: %v", n.cfg.NodeID, c.ID(), c.Members(), c.serving.Load(), n.fenced())
		h.t.Logf("  replicas: %+v", c.host.Load().NodeStatus(h.ctx))
		c.sightings.mu.Lock()
		for member, s := range c.sightings.byMember {
			h.t.Logf("  has seen another cluster at %s at %v, and told it at %v", member, s.seen, s.told)
		}
		c.sightings.mu.Unlock()
		n.alerts.mu.Lock()
		h.t.Logf("  alerts: %v", n.alerts.active)
		n.alerts.mu.Unlock()
	}
}

func TestWipedFirstNodeIsStopped(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWipedFirstNodeIsStopped) {
		return
	}
	h := wipedFirstNode(t)
	first, other, cluster := h.nodes[0], h.nodes[1], h.nodes[1].get().ID()
	defer h.logStateIfFailed()
	time.Sleep(time.Minute)
	if err := first.open(); err == nil { // it may be stopped while it starts
		testkit.Eventually(t, 5*time.Second, "the node to stop", func() bool { return first.fenced() != nil })
		testkit.Eventually(t, 5*time.Second, "the alert", func() bool { return other.alerts.raised(alertOtherCluster + "node-0") })
		first.stop()
	}
	other.stop() // without a quorum, only the directory can stop it
	if err := first.open(); !errors.Is(err, base.ErrInUse) || !strings.Contains(err.Error(), "still a member of cluster "+cluster) {
		t.Fatalf("a restart: %v", err)
	}
	other.start()

	// The advice works.
	first.wipe()
	first.cfg.Peers = []string{other.cfg.Address}
	first.start()
	h.balanced(2, 3, 3)
	if first.get().ID() != cluster {
		t.Error("the node has not rejoined")
	}
	testkit.Eventually(t, 3*watchInterval, "the next probe to clear the alert", func() bool { return !h.nodes[2].alerts.raised(alertOtherCluster + "node-0") })
}

// TestWipedFirstNodeIsToldAgain has the first message arrive while the node still starts.
func TestWipedFirstNodeIsToldAgain(t *testing.T) {
	if testkit.Simulate(t, TestWipedFirstNodeIsToldAgain) {
		return
	}
	h := wipedFirstNode(t)
	first := h.nodes[0]
	h.net.Isolate(first.cfg.Address)
	first.start()
	first.get().serving.Store(false)
	h.net.Heal()
	for _, other := range h.nodes[1:] {
		testkit.Eventually(t, time.Minute, "the alert", func() bool { return other.alerts.raised(alertOtherCluster + "node-0") })
	}
	first.get().serving.Store(true)
	testkit.Eventually(t, 2*watchInterval+tick, "the node to stop", func() bool { return first.fenced() != nil })
}

// TestFailedAttemptToTellIsRepeated has the attempt fail before it sends anything, while it reads the catalog.
func TestFailedAttemptToTellIsRepeated(t *testing.T) {
	if testkit.Simulate(t, TestFailedAttemptToTellIsRepeated) {
		return
	}
	h := newHarness(t)
	h.grow(1, 2)
	c := h.nodes[0].get()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	c.checkOtherCluster(ended, "wiped", peer.ErrOtherCluster)
	if !c.sightings.note("wiped", true) {
		t.Error("the next probe does not tell the node")
	}
}

// In these cases the others alert, but the new node continues.
func TestSecondClusterThatIsNotStopped(t *testing.T) {
	for name, start := range map[string]func(h *harness){
		"the others have no quorum": func(h *harness) {
			h.nodes[2].kill()
			h.nodes[0].start()
		},
		"it has another ID": func(h *harness) {
			h.nodes[0].cfg.NodeID = "newcomer"
			h.nodes[0].start()
		},
		"it was restored or recovered": func(h *harness) {
			h.nodes[0].cfg.Lineage = "0000002a"
			h.nodes[0].start()
		},
		"another node has joined it": func(h *harness) {
			h.net.Partition([]string{h.nodes[1].cfg.Address, h.nodes[2].cfg.Address})
			h.nodes[0].start()
			joiner := h.add(2)
			joiner.cfg.Peers = []string{h.nodes[0].cfg.Address}
			joiner.start()
			h.net.Heal()
		},
		"it has been in use for a long time": func(h *harness) {
			h.nodes[1].stop()
			h.nodes[2].stop()
			var aged atomic.Int64
			h.nodes[0].cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(aged.Load())) }
			h.nodes[0].start()
			aged.Store(int64(newClusterAge))
			h.nodes[1].start()
			h.nodes[2].start()
		},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			h := wipedFirstNode(t)
			start(h)
			time.Sleep(20 * time.Second)
			if err := h.nodes[0].fenced(); err != nil || !h.nodes[1].alerts.raised(alertOtherCluster+"node-0") {
				t.Errorf("the node was stopped, or there is no alert: %v", err)
			}
			h.nodes[0].kill()
			testkit.Eventually(t, time.Minute, "the alert to clear", func() bool { return !h.nodes[1].alerts.raised(alertOtherCluster + "node-0") })
		}))
	}
}

// lineCounter counts the lines of a log that contain a text.
type lineCounter struct {
	text  string
	lines atomic.Int32
}

func (c *lineCounter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.lines.Add(1)
	}
	return len(line), nil
}

func TestMemberWithoutPeersIsWarned(t *testing.T) {
	if testkit.Simulate(t, TestMemberWithoutPeersIsWarned) {
		return
	}
	h, warnings := newHarness(t), &lineCounter{text: "this node has no Peers"}
	h.tune = func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(warnings, nil)) }
	for nodes, want := range []int32{0, 1, 1} {
		h.grow(1, 2)
		time.Sleep(5 * time.Second)
		if got := warnings.lines.Load(); got != want {
			t.Errorf("%d warnings with %d nodes, want %d", got, nodes+1, want)
		}
	}
}
