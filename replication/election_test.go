package replication

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/raftnode"
)

// counter is a slog.Handler that counts the lines with a message.
type counter struct {
	slog.Handler
	message string
	lines   *atomic.Int64
}

func (c counter) Enabled(context.Context, slog.Level) bool { return true }

func (c counter) Handle(_ context.Context, r slog.Record) error {
	if r.Message == c.message {
		c.lines.Add(1)
	}
	return nil
}

// A leader whose process has ended refuses connections, so the others elect another one without waiting until
// its heartbeats are missed.
func TestEndedLeaderIsReplacedAtOnce(t *testing.T) {
	if testkit.Simulate(t, TestEndedLeaderIsReplacedAtOnce) {
		return
	}
	c := newCluster(t, 3)
	noticed := counter{slog.DiscardHandler, raftnode.LeaderExitedMessage, new(atomic.Int64)}
	c.tune = func(cfg *Config) { cfg.Logger = slog.New(noticed) }
	c.foundOnThree()
	ctx := short(t)
	h := c.hostOf((c.killLeader() + 1) % 3)
	mustWrite(t, ctx, h, base.Write{Key: keyOn(h, 0, 1), Value: []byte("v")})
	if noticed.lines.Load() == 0 {
		t.Error("the others have waited for an election timeout")
	}
}

// In a rolling restart the next leader ends right after a node has returned. The third node has just failed to reach the returned
// node, and now needs its vote.
func TestLeaderEndsAfterAReturn(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeaderEndsAfterAReturn) {
		return
	}
	c := newCluster(t, 3).found(onlyFirstShard)
	for round := range 8 {
		time.Sleep(15 * time.Second) // the raft engine forgets failures
		returned := c.killLeader()
		third := slices.Index(c.nodes, c.leader(0))
		time.Sleep(raftTick)
		c.start(returned)
		c.startReplicas(returned, onlyFirstShard)
		next := 3 - returned - third
		if err := c.hostOf(third).HandOver(short(t), 0, uint64(next+1)); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, time.Minute, "the returned node to follow", func() bool { return c.hostOf(returned).LeaderNode(0) == c.peers[next].Node })
		time.Sleep(2 * raftTick) // a candidate that lacks entries loses its turn
		c.killLeader()
		ended := time.Now()
		if c.leader(0); time.Since(ended) >= raftTick {
			t.Errorf("round %d: no leader for %v of simulated time", round, time.Since(ended))
		}
		c.start(next)
		c.startReplicas(next, onlyFirstShard)
	}
}

// A node that was reached again gets all further messages.
func TestReturnedNodeGetsAllMessages(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReturnedNodeGetsAllMessages) {
		return
	}
	c := newCluster(t, 3).found(onlyFirstShard)
	for round := range 16 {
		time.Sleep(15 * time.Second)
		returned := c.killLeader()
		leader := c.leader(0).host
		time.Sleep(raftTick)
		c.start(returned)
		c.startReplicas(returned, onlyFirstShard)
		h := c.hostOf(returned)
		testkit.Eventually(t, time.Minute, "the returned node to follow", func() bool { return h.LeaderNode(0) != "" })
		version := mustWrite(t, short(t), leader, base.Write{Key: keyOn(h, 0, 1), Value: []byte("v")})
		if time.Sleep(3 * raftTick); h.Status(0).Clock < version {
			t.Errorf("round %d: the returned node lacks a write after three heartbeats", round)
		}
	}
}

func onlyFirstShard(id base.ShardID) []int {
	if id != 0 {
		return nil
	}
	return []int{0, 1, 2}
}

// killLeader ends the node that leads the first shard, and returns its number.
func (c *cluster) killLeader() int {
	i := slices.Index(c.nodes, c.leader(0))
	_ = c.nodes[i].endpoint.Close()
	c.stop(i)
	return i
}
