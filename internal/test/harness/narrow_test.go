package harness

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// narrowBandwidth is so low that a simulated second is cheap. What counts is how long a value takes.
const narrowBandwidth = 1 << 20

// narrowLoad is callers on each node who write or read values without a pause.
type narrowLoad struct {
	name                             string
	nodes, callers, keys, valueBytes int
	reads                            bool
	mostSends                        float64 // of a value for each call: a write goes to the leader and to two followers
}

// TestNarrowNetwork asks more of a network than it carries. No call may fail, no leader may change, and no value may be sent again.
func TestNarrowNetwork(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for _, load := range []narrowLoad{
		{name: "many-writes", nodes: 3, callers: 16, keys: 1, valueBytes: 20 << 10, mostSends: 3.5},
		{name: "long-writes", nodes: 3, callers: 1, keys: 1, valueBytes: narrowBandwidth, mostSends: 3.5},
		{name: "many-groups", nodes: 5, callers: 4, keys: 20, valueBytes: 100 << 10, mostSends: 3.5},
		{name: "reads", nodes: 5, callers: 16, keys: 20, valueBytes: 100 << 10, reads: true, mostSends: 1},
	} {
		t.Run(load.name, testkit.Bubble(load.run))
	}
}

func (l narrowLoad) run(t *testing.T) {
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := NewCluster(t, ClusterConfig{Nodes: l.nodes, Shards: 10, Seed: rng.Uint64()})
	value := make([]byte, l.valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	call := func(n *node.Node, key int, reads bool) (err error) {
		if reads {
			_, err = n.Get(t.Context(), bankAccount(key), base.ReadOptions{})
		} else {
			_, err = n.Write(t.Context(), base.Write{Key: bankAccount(key), Value: value}, base.RequestID{})
		}
		return err
	}
	for key := range l.keys {
		if err := call(c.node(0), key, false); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(15 * time.Second) // for the leaders to be spread
	c.Net.SetBandwidth(narrowBandwidth)
	var done atomic.Int64
	var stop atomic.Bool
	var callers sync.WaitGroup
	before, sent := terms(ctx, c), c.Net.Stats().Bytes
	for i := range l.nodes * l.callers {
		rng := testkit.Fork(rng)
		callers.Go(func() {
			for ; !stop.Load(); done.Add(1) {
				if err := call(c.node(i%l.nodes), rng.IntN(l.keys), l.reads); err != nil {
					t.Error(err)
					return
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	time.Sleep(8 * time.Second)
	mustAnswerShortCalls(t, c)
	stop.Store(true)
	callers.Wait()
	sends, elections := float64(c.Net.Stats().Bytes-sent)/float64(done.Load())/float64(len(value)), terms(ctx, c)-before
	if t.Logf("%d operations, each value sent %.1f times; %d elections", done.Load(), sends, elections); sends > l.mostSends || elections > 0 {
		t.Fail()
	}
}

// mustAnswerShortCalls has each node read a key that is absent, and find the leaders.
func mustAnswerShortCalls(t *testing.T, c *Cluster) {
	for _, i := range c.running() {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		if _, err := c.node(i).Get(ctx, base.K("absent", ""), base.ReadOptions{}); !errors.Is(err, base.ErrNotFound) {
			t.Errorf("a get on node %d: %v", i, err)
		}
		if shards, err := c.node(i).Shards(ctx); err != nil || slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return s.Leader == "" }) {
			t.Errorf("the shards on node %d: %+v, %v", i, shards, err)
		}
		cancel()
	}
}

// terms returns the sum of the terms of all groups.
func terms(ctx context.Context, c *Cluster) (sum uint64) {
	newest := map[base.GroupID]uint64{}
	for _, i := range c.running() {
		for _, r := range c.node(i).Replicas(ctx) {
			newest[r.Group] = max(newest[r.Group], r.Term)
		}
	}
	for _, term := range newest {
		sum += term
	}
	return sum
}
