package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestWipedFirstNodeNeverServes(t *testing.T) {
	testkit.CITier(t)
	for name, prepare := range map[string]func(h *harness){
		"the others have a quorum":  func(*harness) {},
		"the others have no quorum": func(h *harness) { h.nodes[2].kill() },
		"it has another ID":         func(h *harness) { h.nodes[0].cfg.NodeID = "newcomer" },
		"its first start is interrupted": func(h *harness) {
			ctx, cancel := context.WithTimeout(h.ctx, time.Second)
			defer cancel()
			cfg := h.nodes[0].cfg
			endpoint := h.net.Node(cfg.Address)
			cfg.Network = endpoint
			h.net.Isolate(cfg.Address)
			if _, err := Open(ctx, cfg); !errors.Is(err, context.DeadlineExceeded) {
				h.t.Fatalf("the interrupted start: %v", err)
			}
			_ = endpoint.Close()
			h.net.Heal()
		},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			h := wipedFirstNode(t)
			first, other := h.nodes[0], h.nodes[1]
			first.cfg.AwaitListing = true
			prepare(h)
			time.Sleep(time.Minute)
			for range 2 { // a supervisor restarts it at once
				if err := first.open(); !errors.Is(err, base.ErrInUse) || !strings.Contains(err.Error(), other.get().ID()) {
					t.Fatalf("the node has opened: %v", err)
				}
			}

			// The advice works, in the same directory.
			h.nodes[2].kill() // unless it is down already
			h.nodes[2].start()
			first.cfg.Peers = []string{other.cfg.Address}
			first.start()
			if first.get().ID() != other.get().ID() {
				t.Error("the node has not joined")
			}
		}))
	}
}

func TestFirstNodeBootstrapsOnceTheOldClusterIsStopped(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFirstNodeBootstrapsOnceTheOldClusterIsStopped) {
		return
	}
	h := wipedFirstNode(t)
	first, old := h.nodes[0], h.nodes[1].get().ID()
	first.cfg.AwaitListing = true
	if err := first.open(); !errors.Is(err, base.ErrInUse) {
		t.Fatalf("beside the old cluster: %v", err)
	}
	h.nodes[1].kill()
	h.nodes[2].kill()
	if first.start(); first.get().ID() == old {
		t.Error("the cluster is not new")
	}
}

// The second node could bootstrap a cluster by itself if the first one responded as a new node.
func TestOnlyTheFirstStartWaits(t *testing.T) {
	if testkit.Simulate(t, TestOnlyTheFirstStartWaits) {
		return
	}
	h := newHarness(t)
	h.tune = func(cfg *Config) { cfg.AwaitListing = true }
	first, second, restored := h.add(2), h.add(2), h.add(2)
	first.cfg.Peers, restored.cfg.Peers, restored.cfg.Lineage = nil, nil, "0000002a"
	second.cfg.Peers, second.cfg.Expect = []string{first.cfg.Address}, 1
	waits := func(n *testNode) bool {
		began := time.Now()
		n.start()
		return time.Since(began) >= stableTime
	}
	joined := make(chan error)
	go func() { joined <- second.open() }()
	if !waits(first) {
		t.Error("the first start has not waited")
	}
	if err := <-joined; err != nil || second.get().ID() != first.get().ID() {
		t.Fatalf("the second node has not joined: %v", err)
	}
	if first.stop(); waits(first) || waits(restored) {
		t.Error("a restart or a restored node has waited")
	}
}
