package cluster

import (
	"context"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
	"github.com/distributedcache/cache/replication"
)

// The one group of these tests has realBytes, and reports groupBytes.
const largeGroupShards, groupBytes, realBytes = 4, 2 << 30, 12 << 20

// TestWholeTransfers replaces a node of a cluster with one large group. The replacement must end in each case.
func TestWholeTransfers(t *testing.T) {
	testkit.CITier(t)
	limitLink := func(n *testNode, bytesPerSec int) {
		n.h.net.SetLimp(n.cfg.Address, faultnet.Limp{ReceiveBytesPerSec: bytesPerSec})
	}
	for _, c := range []struct {
		name   string
		start  func(receiver *testNode)
		splits bool
	}{
		{"without a fault", (*testNode).start, false},
		{"with just enough space", func(n *testNode) {
			n.fs = testdisk.Sized{FS: n.fs, Total: 4 * groupBytes, Free: testdisk.Fixed(2*groupBytes + 1<<20)}
			n.start()
		}, false},
		{"short of space", func(n *testNode) {
			n.fs = testdisk.Sized{FS: n.fs, Total: 4 * groupBytes, Free: testdisk.Fixed(2*groupBytes - 1<<20)}
			n.start()
		}, true},
		{"on a slow link", func(n *testNode) {
			limitLink(n, realBytes/60)
			n.start()
		}, true},
		{"broken", func(n *testNode) {
			limitLink(n, realBytes/10)
			n.start()
			testkit.Eventually(n.h.t, 2*time.Minute, "a part of the snapshot", func() bool { return testdisk.TreeBytes(n.fs, "/raft/host") > realBytes/4 })
			n.h.net.CutAll()
		}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				h.startLargeGroup()
				before := h.state().Regrouping().Number

				w := h.write(1)
				h.all()[1].kill()
				receiver := h.add(largeGroupShards)
				c.start(receiver)
				testkit.Eventually(t, 10*time.Minute, "the replacement", h.hasReplacedNode1)
				if split := h.state().Regrouping().Number != before; split != c.splits {
					t.Errorf("the group was split: %v", split)
				}
				w.check(receiver)
			})
		})
	}
}

// TestReplacementUnderClosedLoopWrites requires a bounded Raft log. If the writes outrun the whole transfer, the group is split.
func TestReplacementUnderClosedLoopWrites(t *testing.T) {
	testkit.CITier(t)
	for _, c := range []struct {
		name         string
		transferTime int64 // in seconds
		splits       bool
	}{{"fast transfer", 3, false}, {"outrun transfer", 18, true}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				h.logBytes, h.snapshotBytesPerSecond = realBytes/4, realBytes/c.transferTime
				h.startLargeGroup()
				before := h.state().Regrouping().Number
				h.net.SetLatency(25 * time.Millisecond)

				ctx, cancel := context.WithCancel(h.ctx)
				var writer sync.WaitGroup
				defer writer.Wait()
				defer cancel()
				writer.Go(func() { h.overwrite(ctx, math.MaxInt) })
				h.all()[1].kill()
				h.add(largeGroupShards).start()
				testkit.Eventually(t, 10*time.Minute, "the replacement", func() bool {
					if bytes := testdisk.TreeBytes(h.all()[0].fs, "/raft/log"); bytes > 8*realBytes {
						t.Fatalf("the Raft log has %d MiB", bytes>>20)
					}
					return h.hasReplacedNode1()
				})
				if split := h.state().Regrouping().Number != before; split != c.splits {
					t.Errorf("the group was split: %v", split)
				}
			})
		})
	}
}

// startLargeGroup starts three nodes with one group, and fills it.
func (h *harness) startLargeGroup() {
	h.ctx = context.WithoutCancel(h.ctx) // whose timeout is for real time
	h.net.SetBandwidth(1 << 30)
	h.tune = func(c *Config) {
		c.DeadNodeGrace = 15 * time.Second
		c.ShardBytes = func() int64 { return groupBytes / largeGroupShards }
	}
	h.grow(3, largeGroupShards)
	testkit.Eventually(h.t, 10*time.Minute, "one group for all shards", h.hasGroups(1))
	h.settled(largeGroupShards, 3, 3)
	h.overwrite(h.ctx, 1)
}

func (h *harness) hasReplacedNode1() bool {
	return h.unsettled(h.observe(), largeGroupShards, 3, 3, []string{"node-1"}) == ""
}

// overwrite writes realBytes of random values through the first node, so many times or until ctx ends.
func (h *harness) overwrite(ctx context.Context, times int) {
	const valueBytes = 128 << 10
	const keys = realBytes / valueBytes
	rng := testkit.Rand(h.t)
	h.all()[0].run(func(host *replication.Host) {
		for i := 0; i/keys < times && ctx.Err() == nil; i++ {
			write := &base.Write{Key: base.K(fmt.Sprint("large-", i%keys), ""), Value: testkit.Bytes(rng, valueBytes)}
			if _, err := host.Write(ctx, write, base.NewRequestID()); err != nil && ctx.Err() == nil {
				h.t.Error(err)
				return
			}
		}
	})
}
