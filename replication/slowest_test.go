package replication

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestSlowestNode: of a slow write it is known which node it has waited for.
func TestSlowestNode(t *testing.T) {
	if testkit.Simulate(t, TestSlowestNode) {
		return
	}
	const slowSync = 50 * time.Millisecond
	c, ctx, key := newCluster(t, 3), testkit.Context(t), base.K("p", "s")
	var slow [3]atomic.Bool
	for i, n := range c.nodes {
		n.fs = testdisk.Faulty(n.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if slow[i].Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
				time.Sleep(slowSync)
			}
			return nil
		}))
	}
	defer func() {
		for i := range slow { // an engine that closes holds a lock while it syncs
			slow[i].Store(false)
		}
	}()
	c.startAll()
	shard := c.hostOf(0).ShardOf(key)
	for _, w := range []struct {
		what              string
		leader, followers bool // have slow disks
		forwarded         bool // the write comes from a follower
	}{
		{"waits for a follower", false, true, false}, {"waits for the disk of the leader", true, false, false}, {"is forwarded", true, false, true},
	} {
		testkit.Eventually(t, time.Minute, "a write that "+w.what, func() bool {
			leads := slices.Index(c.nodes, c.leader(shard))
			for i := range slow {
				slow[i].Store(i == leads && w.leader || i != leads && w.followers)
			}
			host := c.hostOf(leads)
			if w.forwarded {
				host = c.hostOf((leads + 1) % 3)
			}
			began := time.Now()
			if _, err := host.Write(ctx, &base.Write{Key: key, Value: []byte("v")}, base.RequestID{}); err != nil {
				t.Fatal(err)
			}
			s := host.Instruments().Explain(shard, time.Since(began))
			return s.Forward+s.Quorum >= slowSync && s.Slowest != "" && (s.Slowest == c.peers[leads].Node) == w.leader
		})
	}
}
