package harness

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// badNetwork is a fault of one machine that raft takes for none.
type badNetwork struct {
	name       string
	limp       faultnet.Limp
	valueBytes int
	cause      string // in the alert
}

// TestSlowNode gives a leader a bad network. The node has to say so and to give way, so that the callers of the other nodes do not
// suffer, and to serve again once it is repaired.
func TestSlowNode(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for _, bad := range []badNetwork{
		{"delay", faultnet.Limp{Delay: 200 * time.Millisecond}, 100, "network"},
		{"loss", faultnet.Limp{Loss: 0.15}, 100, "network"},
		{"mtu-out", faultnet.Limp{MaxSendBytes: 9000}, 70 << 10, "mtu"},
		{"mtu-in", faultnet.Limp{MaxReceiveBytes: 9000}, 70 << 10, "mtu"},
	} {
		t.Run(bad.name, testkit.Bubble(bad.run))
	}
}

func (b badNetwork) run(t *testing.T) {
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3 + 2*rng.IntN(2), Shards: 10, Seed: rng.Uint64()})
	c.Net.Route()
	time.Sleep(20 * time.Second) // for the leaders to be spread
	value := make([]byte, b.valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	put := func(ctx context.Context, node, key int, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := c.Client(node).Put(ctx, base.Write{Key: bankAccount(key), Value: value})
		return err
	}
	slow := someLeader(t, c)
	c.Net.SetLimp(c.Address(slow), b.limp)
	load, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for node := range c.Nodes() {
		callers.Go(func() {
			for key := node; load.Err() == nil; key++ {
				_ = put(load, node, key%20, 5*time.Second)
				time.Sleep(2 * time.Second)
			}
		})
	}
	mustGiveWay(t, c, slow, b.cause)
	time.Sleep(10 * time.Second) // for all nodes to know the new leaders
	for key := range 20 {
		if err := put(load, (slow+1)%c.Nodes(), key, 2*time.Second); err != nil {
			t.Errorf("on a sound node: %v", err)
		}
	}
	stop()
	c.Net.SetLimp(c.Address(slow), faultnet.Limp{})
	testkit.Eventually(t, 6*time.Minute, "the end of the alert", func() bool {
		time.Sleep(time.Second)
		return slowAlert(t, c, slow) == ""
	})
	if err := put(t.Context(), slow, 0, 5*time.Second); err != nil {
		t.Errorf("after the repair: %v", err)
	}
	c.MustAgree(testkit.Context(t))
}

// TestSlowNodeIsReplaced does what an operator would: a backup, a new node, a drain, and what the drain advises.
func TestSlowNodeIsReplaced(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSlowNodeIsReplaced) {
		return
	}
	c := NewCluster(t, ClusterConfig{Nodes: 3, Spare: 1, Shards: 4, Large: true, Seed: testkit.Rand(t).Uint64()})
	ctx, n, slow := testkit.Context(t), c.node(1), c.peers[0].Node
	keys := acknowledged(ctx, t, c.Client(1), "before", 20)
	c.Net.SetLimp(c.Address(0), faultnet.Limp{Delay: 200 * time.Millisecond})
	mustGiveWay(t, c, 0, "network")
	if err := n.Backup(ctx, t.TempDir(), false, func(base.Progress) {}); err != nil {
		t.Error(err)
	}
	c.members[3].later = true
	c.Start(3)
	err := n.Drain(ctx, slow, false, func(p base.Progress) {
		if strings.Contains(p.Waits, "stop any slow node") {
			c.Stop(0)
		}
	})
	if err != nil || slices.Contains(c.running(), 0) {
		t.Fatalf("the drain has failed, or has not said why it waits: %v", err)
	}
	if err := n.Remove(ctx, slow, false); err != nil {
		t.Error(err)
	}
	mustFind(ctx, t, c.Client(3), keys)
}

// TestSlowNodeIsNoneWhereAllAre gives all nodes the same bad network.
func TestSlowNodeIsNoneWhereAllAre(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for want, limp := range map[string]faultnet.Limp{"": {Delay: 45 * time.Millisecond}, "link_mtu": {MaxSendBytes: 9000}} {
		t.Run(want, testkit.Bubble(func(t *testing.T) {
			c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: testkit.Rand(t).Uint64()})
			time.Sleep(10 * time.Second)
			for node := range c.Nodes() {
				c.Net.SetLimp(c.Address(node), limp)
			}
			time.Sleep(45 * time.Second)
			for node := range c.Nodes() {
				if kind, _, _ := strings.Cut(slowAlert(t, c, node)+alertOf(t, c, node, "link_mtu:"), ":"); kind != want {
					t.Errorf("node %d has the alert %q, want %q", node, kind, want)
				}
			}
		}))
	}
}

// TestSlowNodeLeadsWhenItIsNeeded takes the leaders off both other nodes.
func TestSlowNodeLeadsWhenItIsNeeded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSlowNodeLeadsWhenItIsNeeded) {
		return
	}
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: testkit.Rand(t).Uint64()})
	c.Net.SetLimp(c.Address(0), faultnet.Limp{Delay: 80 * time.Millisecond})
	mustGiveWay(t, c, 0, "network")
	for _, other := range c.peers[1:] {
		if err := c.node(1).DrainLeaders(t.Context(), other.Node); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
	}
	if leaders := leadersSeenBy(t, c, 1); !leaders[c.peers[0].Node] {
		t.Errorf("the leaders are %v", leaders)
	}
	c.Net.SetLimp(c.Address(0), faultnet.Limp{})
	err := c.node(1).Undrain(t.Context(), c.peers[0].Node)
	if time.Sleep(3 * time.Second); err != nil || slowAlert(t, c, 0) != "" {
		t.Errorf("the alert outlasts the repair and Undrain: %v", err)
	}
}

// TestSlowNodeByItsDisk has real time, for the reason of TestStalledDisk.
func TestSlowNodeByItsDisk(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	testkit.NotShort(t)
	d := newDiskCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: testkit.Rand(t).Uint64()})
	slow, counters := someLeader(t, d.Cluster), newCounters(1)
	defer d.keepWriting(t.Context(), counters, -1)()
	d.disk(slow).Slow(120 * time.Millisecond)
	defer d.disk(slow).Slow(0)
	mustGiveWay(t, d.Cluster, slow, "disk")
	eachAdvances(t, "writes", counters)
}

// someLeader returns a node that leads shards.
func someLeader(t *testing.T, c *Cluster) (leader int) {
	testkit.Eventually(t, reactionTime(), "a leader", func() bool {
		leader = slices.IndexFunc(c.peers, func(p peer) bool { return leadersSeenBy(t, c, 0)[p.Node] })
		return leader >= 0
	})
	return leader
}

// leadersSeenBy returns the nodes that lead shards, and "" for a leader that the node does not know.
func leadersSeenBy(t *testing.T, c *Cluster, node int) map[string]bool {
	shards, err := c.node(node).Shards(t.Context())
	leaders := map[string]bool{"": err != nil}
	for _, s := range shards {
		leaders[s.Leader] = true
	}
	return leaders
}

// mustGiveWay waits until a node leads nothing and names the cause. No other node may call itself slow.
func mustGiveWay(t *testing.T, c *Cluster, slow int, cause string) {
	began := time.Now()
	testkit.Eventually(t, 3*time.Minute, "the alert, and other leaders", func() bool {
		if time.Sleep(time.Second); slowAlert(t, c, slow) != "slow_node:"+cause {
			return false
		}
		leaders := leadersSeenBy(t, c, (slow+1)%c.Nodes())
		return !leaders[""] && !leaders[c.peers[slow].Node]
	})
	t.Logf("one of %d nodes gave way after %v: %s", len(c.running()), time.Since(began).Round(time.Second), slowAlert(t, c, slow))
	for _, node := range c.running() {
		if alert := slowAlert(t, c, node); node != slow && alert != "" {
			t.Errorf("node %d: %s", node, alert)
		}
	}
}

func slowAlert(t *testing.T, c *Cluster, node int) string { return alertOf(t, c, node, "slow_node:") }

// alertOf returns the whole name of an alert of a node, or "".
func alertOf(t *testing.T, c *Cluster, node int, prefix string) string {
	alerts, err := c.node(node).Alerts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(alerts, func(a base.Alert) bool { return strings.HasPrefix(a.Name, prefix) }); i >= 0 {
		return alerts[i].Name
	}
	return ""
}
