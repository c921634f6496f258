package harness

import (
	"fmt"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestPowerLossDuringSnapshotInstall takes the power from a node whose log begins
// after an image of a shard already, and whose data are still those before it. It
// must take the image over when it is started again.
func TestPowerLossDuringSnapshotInstall(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPowerLossDuringSnapshotInstall) {
		return
	}
	rng := testkit.Rand(t)
	var stick atomic.Bool
	var stuck, off chan struct{} // of each round
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 1, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 20, 1
		if cfg.NodeID != "node-1" || !stick.Load() {
			return
		}
		at, gate := stuck, off
		cfg.Storage.FS = testdisk.Faulty(cfg.Storage.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.Contains(path.Dir(op.Path), "import") {
				select {
				case at <- struct{}{}:
				default:
				}
				<-gate
			}
			return nil
		}))
	}})
	ctx := testkit.Context(t)
	keys := acknowledged(ctx, t, c.Client(1), "before", 10)
	for _, keep := range []int{0, 50, 100} {
		if err := c.Ready(ctx); err != nil {
			t.Fatal(err)
		}
		c.Stop(1)
		keys = append(keys, acknowledged(ctx, t, c.Client(0), fmt.Sprint("without it, ", keep), 200)...)
		stuck, off = make(chan struct{}, 1), make(chan struct{})
		stick.Store(true)
		c.Start(1)
		<-stuck
		stick.Store(false)
		c.Crash(rng, keep, 1)
		close(off)
		c.Start(1)
		if err := c.Ready(ctx); err != nil {
			t.Fatal(err)
		}
		mustFind(ctx, t, c.Client(1), keys)
	}
}
