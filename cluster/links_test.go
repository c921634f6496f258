package cluster

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
)

// TestCutLink: one of two followers does not reach the leader. It goes on writing, through the third node, until that one
// leads, which all reach. Both ends name the link until it works again.
func TestCutLink(t *testing.T) {
	if testkit.Simulate(t, TestCutLink) {
		return
	}
	const shards = 3
	h := newHarness(t)
	h.grow(3, shards)
	p := h.settled(shards, 3, 3)
	group := h.state().GroupOf(0).Group
	byID := map[string]*testNode{}
	for _, n := range h.all() {
		byID[n.cfg.NodeID] = n
	}
	leader := byID[p.leaders[group]]
	delete(byID, leader.cfg.NodeID)
	var far, third *testNode
	for _, n := range byID {
		far, third = n, far
	}
	write := func(value string) {
		t.Helper()
		far.run(func(host *replication.Host) {
			ctx, cancel := context.WithTimeout(h.ctx, waitTimeout)
			defer cancel()
			if _, err := host.Write(ctx, &base.Write{Key: base.K("p", "s"), Value: []byte(value)}, base.RequestID{}); err != nil {
				t.Errorf("write %q: %v", value, err)
			}
		})
	}
	write("before")
	h.net.OneWay(far.cfg.Address, leader.cfg.Address)
	h.net.OneWay(leader.cfg.Address, far.cfg.Address)
	write("while the link is cut")
	testkit.Eventually(t, waitTimeout, "leaders that all reach", func() bool {
		p := h.observe()
		return p.leaders[group] == third.cfg.NodeID && p.leaders[base.CatalogGroup] == third.cfg.NodeID
	})
	write("to the new leader")
	cut := func() bool {
		return far.get().links.Detour(leader.cfg.NodeID) == third.cfg.NodeID && leader.get().links.Detour(far.cfg.NodeID) == third.cfg.NodeID
	}
	testkit.Eventually(t, waitTimeout, "two nodes that know the cut link", cut)
	stream := func(piece []byte) error { return nil }
	if err := far.get().router.Stream(h.ctx, leader.cfg.NodeID, []byte("no request"), stream); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("the other end of the link did not answer a scan: %v", err)
	}
	h.net.Heal()
	testkit.Eventually(t, waitTimeout, "a link that works", func() bool {
		return len(far.get().links.Cut(0))+len(leader.get().links.Cut(0)) == 0
	})
	write("after")
}

// A leader at a cut link hands over to the node that it reaches. Raft would take no writes while it waits for the other one.
func TestHandOverBesideACutLink(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	for far := 1; far <= 2; far++ {
		t.Run(strconv.Itoa(far), testkit.Bubble(func(t *testing.T) {
			h := newHarness(t)
			h.grow(3, 1)
			name := h.settled(1, 3, 3).leaders[h.state().GroupOf(0).Group]
			at := slices.IndexFunc(h.nodes, func(n *testNode) bool { return n.cfg.NodeID == name })
			leader, other := h.nodes[at], h.nodes[(at+far)%3]
			h.net.OneWay(leader.cfg.Address, other.cfg.Address)
			h.net.OneWay(other.cfg.Address, leader.cfg.Address)
			testkit.Eventually(t, waitTimeout, "a detour", func() bool { return leader.get().links.Detour(other.cfg.NodeID) != "" })
			began := time.Now()
			if err := leader.get().DrainLeaders(h.ctx, name); err != nil || time.Since(began) > tick/2 {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		}))
	}
}

// A connection that breaks under a question does not make its node count as down, with the advice to use force.
func TestDrainWhileConnectionsBreak(t *testing.T) {
	if testkit.Simulate(t, TestDrainWhileConnectionsBreak) {
		return
	}
	h := newHarness(t)
	h.grow(4, 4)
	h.settled(4, 3, 3)
	h.net.SetLatency(time.Millisecond)
	time.AfterFunc(time.Millisecond/4, h.net.CutAll)
	if _, err := h.nodes[1].get().beginDrain(h.ctx, "node-0", false); err != nil {
		t.Error(err)
	}
}

// A node whose certificate has expired gives up its leadership while others can still reach it. If all have expired, one goes on leading.
func TestExpiredNodeLeadsNothing(t *testing.T) {
	if testkit.Simulate(t, TestExpiredNodeLeadsNothing) {
		return
	}
	var expired sync.Map // by node
	h := newHarness(t)
	h.tune = func(cfg *Config) {
		node := cfg.NodeID
		cfg.Expired = func() bool { _, is := expired.Load(node); return is }
	}
	h.grow(3, 1)
	p := h.settled(1, 3, 3)
	group := h.state().GroupOf(0).Group
	old := p.leaders[group]
	expired.Store(old, true)
	testkit.Eventually(t, waitTimeout, "another leader", func() bool { now := h.observe().leaders[group]; return now != old && now != "" })
	w := h.write(1)
	for _, n := range h.all() {
		expired.Store(n.cfg.NodeID, true)
	}
	time.Sleep(10 * time.Second)
	if failed, err := w.check(h.nodes[0]); failed > 0 {
		t.Errorf("%d writes failed: %v", failed, err)
	}
}

// A node with a copied configuration asks a member that does not reach the original. The original stays the member.
func TestNamesakeBehindACutLink(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestNamesakeBehindACutLink) {
		return
	}
	h := newHarness(t)
	h.grow(3, 1)
	h.settled(1, 3, 3)
	asked, original := h.nodes[0], h.nodes[1]
	h.net.OneWay(asked.cfg.Address, original.cfg.Address)
	h.net.OneWay(original.cfg.Address, asked.cfg.Address)
	testkit.Eventually(t, waitTimeout, "leaders that all reach", func() bool {
		p, third := h.observe(), h.nodes[2].cfg.NodeID
		return p.leaders[h.state().GroupOf(0).Group] == third && p.leaders[base.CatalogGroup] == third
	})
	namesake := h.add(1)
	namesake.cfg.NodeID, namesake.cfg.Peers = original.cfg.NodeID, []string{asked.cfg.Address}
	cfg := namesake.cfg
	endpoint := h.net.Node(cfg.Address)
	defer endpoint.Close()
	cfg.Network = endpoint
	ctx, cancel := context.WithTimeout(h.ctx, waitTimeout)
	defer cancel()
	if c, err := Open(ctx, cfg); err == nil {
		c.disconnect()
		t.Error("the namesake has joined")
	}
	if n, _ := h.state().Node(original.cfg.NodeID); n.Addr != original.cfg.Address {
		t.Errorf("the member is at %s", n.Addr)
	}
}

// Two zones do not reach one another. The only node that reaches both is the last by name.
func TestCutBetweenZones(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCutBetweenZones) {
		return
	}
	h := newHarness(t)
	h.grow(7, 1)
	h.settled(1, 3, 5)
	for _, a := range h.nodes[:4] {
		for _, b := range h.nodes[4:6] {
			h.net.OneWay(a.cfg.Address, b.cfg.Address)
			h.net.OneWay(b.cfg.Address, a.cfg.Address)
		}
	}
	testkit.Eventually(t, waitTimeout, "a detour", func() bool { return h.nodes[0].get().links.Detour("node-4") == "node-6" })
}

// Requests to a dead node have its link checked without a pause. A detour through that node has to end all the same.
func TestDetourThroughADeadNodeEnds(t *testing.T) {
	if testkit.Simulate(t, TestDetourThroughADeadNodeEnds) {
		return
	}
	h := newHarness(t)
	h.grow(3, 1)
	h.settled(1, 3, 3)
	c := h.nodes[0].get()
	h.nodes[2].kill()
	c.links.Set("node-1", "node-2")
	for range 20 {
		_, _ = c.call(h.ctx, "node-2", methodIdentify, nil)
		time.Sleep(tick / 2)
	}
	if _, err := c.call(h.ctx, "node-1", methodIdentify, nil); err != nil {
		t.Error(err)
	}
}
