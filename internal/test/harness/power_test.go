package harness

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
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

var (
	powerAll = flag.Int("powerall", 8, "how often the power-loss test takes the power from all nodes at once")
	powerOne = flag.Int("powerone", 3, "how often it takes the power from one node")
)

// counter is a key that one writer counts up in. Each write names the version that it
// replaces: one that the writer had to give up on may be applied as long as nothing came
// after it, and never later. So a count that is too low was lost.
type counter struct {
	key       base.Key
	attempted atomic.Uint64
	promised  atomic.Uint64 // acknowledged, so it must never be less again

	last    base.Version // what the writer has to replace ...
	unknown bool         // ... unless it has to look
}

func (k *counter) write(ctx context.Context, c Client) {
	err := k.count(ctx, c)
	k.unknown = err != nil
	if e := (*base.Error)(nil); err != nil && !errors.As(err, &e) {
		panic(fmt.Sprintf("untyped error %v", err))
	}
}

func (k *counter) count(ctx context.Context, c Client) (err error) {
	if k.unknown {
		if _, k.last, err = c.Get(ctx, k.key); err != nil {
			return err
		}
	}
	n := k.attempted.Add(1)
	w := base.Write{Key: k.key, Value: binary.BigEndian.AppendUint64(nil, n), Cond: base.Cond{Kind: base.CondVersion, Version: k.last}}
	if k.last, err = c.Put(ctx, w); err == nil {
		k.promised.Store(n)
	}
	return err
}

// check reads the counter: at least floor, at most what was attempted.
func (k *counter) check(ctx context.Context, t *testing.T, c Client, floor uint64) {
	t.Helper()
	value, _, err := c.Get(ctx, k.key)
	if err != nil {
		t.Errorf("%v: %v", k.key, err)
		return
	}
	n := uint64(0)
	if value != nil {
		n = binary.BigEndian.Uint64(value)
	}
	if n < floor || n > k.attempted.Load() {
		t.Errorf("%v: %d after the crash, %d was acknowledged, %d attempted", k.key, n, floor, k.attempted.Load())
	}
}

// TestPowerLossOfACluster takes the power from nodes while clients write, with
// snapshots in between, keeps a part of what was not synced, and looks for every
// acknowledged write afterwards.
func TestPowerLossOfACluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPowerLossOfACluster) {
		return
	}
	all, one := *powerAll, *powerOne
	if testing.Short() {
		all, one = min(all, 4), min(one, 2)
	}
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 3, Seed: rng.Uint64()})
	ctx := testkit.Context(t)
	counters := make([]*counter, 24)
	for i := range counters {
		counters[i] = &counter{key: base.K(fmt.Sprint("counter/", i), "")}
	}
	watching, end := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer end()
	follow := newFollowers(t, c, rng, base.All())
	follow.start(watching, &watchers)
	cycles, ones := all+one, one
	for cycle := range cycles {
		victims := []int{0, 1, 2}
		if cycle%3 == 2 && ones > 0 {
			ones--
			victims = []int{rng.IntN(3)}
		}
		powerCycle(ctx, t, rng, c, counters, 50*(cycle%3), victims...)
		if t.Failed() {
			t.Fatalf("cycle %d, of nodes %v", cycle, victims)
		}
	}
	end()
	watchers.Wait()
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	follow.check(ctx)
	c.MustAgree(ctx)
	total := uint64(0)
	for _, k := range counters {
		total += k.promised.Load()
	}
	t.Logf("%d cycles, %d writes acknowledged, encrypted: %v", cycles, total, c.keys != nil)
	if total < uint64(all) {
		t.Errorf("only %d writes were acknowledged", total)
	}
}

func powerCycle(ctx context.Context, t *testing.T, rng *rand.Rand, c *Cluster, counters []*counter, keep int, victims ...int) {
	t.Helper()
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	work, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for i, k := range counters {
		writers.Go(func() {
			for work.Err() == nil {
				call, cancel := context.WithTimeout(work, 300*time.Millisecond)
				k.write(call, c.Client(i))
				cancel()
				time.Sleep(writePause)
			}
		})
	}
	writers.Go(func() { c.RotateKeys(work) })
	time.Sleep(upTo(rng, time.Second))
	c.Crash(rng, keep, victims...)
	stop()
	writers.Wait()
	floors := make([]uint64, len(counters))
	for i, k := range counters {
		floors[i] = k.promised.Load()
	}
	late := -1 // a majority has to be enough
	if len(victims) == c.Nodes() {
		late = victims[rng.IntN(len(victims))]
	}
	for _, i := range victims {
		if i != late {
			c.Start(i)
		}
	}
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	for i, k := range counters {
		k.check(ctx, t, c.Client(rng.IntN(c.Nodes())), floors[i])
	}
	if late >= 0 {
		c.Start(late)
	}
}

// TestPowerLossAfterGrowth has one node grown to three, and takes the power from all before
// anything else is written: each must know by which members it may be elected. The founder
// comes back last.
func TestPowerLossAfterGrowth(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPowerLossAfterGrowth) {
		return
	}
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 1, Spare: 2, Shards: 4, Seed: rng.Uint64()})
	ctx := testkit.Context(t)
	u := &churner{t: t, ctx: ctx, c: c, rng: testkit.Fork(rng), in: map[int]bool{0: true, 1: true, 2: true}}
	keys := acknowledged(ctx, t, c.Client(0), "alone", 20)
	for i := 1; i < 3; i++ {
		c.members[i].later = true
		u.start(i)
	}
	u.settled()
	keys = append(keys, acknowledged(ctx, t, c.Client(1), "together", 20)...)
	for range 2 {
		c.Crash(rng, 0, 0, 1, 2)
		for _, some := range [][]int{{1, 2}, {0}} {
			var all sync.WaitGroup
			for _, i := range some {
				all.Go(func() { c.Start(i) })
			}
			all.Wait()
			if err := c.Ready(ctx); err != nil {
				t.Fatal(err)
			}
			mustFind(ctx, t, c.Client(2), keys)
		}
	}
}

// TestPowerLossAfterADrain takes the power from the one node that is left of two: it must
// not wait for the vote of the other.
func TestPowerLossAfterADrain(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPowerLossAfterADrain) {
		return
	}
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 1, Spare: 1, Shards: 4, Seed: rng.Uint64()})
	ctx := testkit.Context(t)
	keys := acknowledged(ctx, t, c.Client(0), "alone", 20)
	c.members[1].later = true
	c.Start(1)
	testkit.Eventually(t, settlePatience, "two copies", func() bool {
		shards, err := c.node(0).Shards(ctx)
		return err == nil && !slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return len(s.Replicas) != 2 })
	})
	gone := c.peers[0].Node
	if err := c.node(1).Drain(ctx, gone, true, func(base.Progress) {}); err != nil {
		t.Fatal(err)
	}
	if err := c.node(1).Remove(ctx, gone, false); err != nil {
		t.Fatal(err)
	}
	c.Stop(0)
	c.Crash(rng, 0, 1)
	c.Start(1)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	mustFind(ctx, t, c.Client(1), keys)
}

// TestPowerLossWithALaggingReplica has a majority of two come back after a loss of
// power: one has data further than its log says is committed, and the other is so far
// behind that it needs an image of them. The third stays away.
func TestPowerLossWithALaggingReplica(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPowerLossWithALaggingReplica) {
		return
	}
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 1, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 50, 1
	}})
	ctx := testkit.Context(t)
	keys := acknowledged(ctx, t, c.Client(0), "before", 10)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	c.Stop(2)
	keys = append(keys, acknowledged(ctx, t, c.Client(0), "without it", 130)...)
	if err := errors.Join(c.Ready(ctx), c.node(0).Flush(ctx), c.node(1).Flush(ctx)); err != nil {
		t.Fatal(err)
	}
	c.Crash(rng, 0, 0, 1)
	c.Start(0)
	c.Start(2)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	mustFind(ctx, t, c.Client(2), keys)
	c.Start(1)
	c.MustAgree(ctx)
}
