package replication

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/raftnode"
)

// grown is a cluster of three nodes with data.
type grown struct {
	*cluster
	rng *rand.Rand
}

const (
	growthValueBytes = 4 << 10
	growthLogBytes   = 256 << 10
)

// grow returns a cluster with so many keys, each written so many times, whose raft logs may take so
// many bytes.
func grow(t *testing.T, nodes, keys, times int, logBytes int64) grown {
	g := grown{newCluster(t, nodes), rand.New(rand.NewPCG(1, 2))}
	g.logBytes = logBytes
	for _, n := range g.nodes {
		n.fs = testdisk.NewCrashFS()
	}
	g.startAll()
	for range times {
		g.write(0, 0, keys)
	}
	return g
}

// write writes so many keys on one node.
func (g grown) write(node, first, keys int) {
	g.t.Helper()
	const atOnce = 20
	ctx := testkit.Context(g.t)
	for i := first; i < first+keys; i += atOnce {
		var writes []base.Write
		for j := i; j < min(i+atOnce, first+keys); j++ {
			writes = append(writes, base.Write{Key: base.K(fmt.Sprint("key-", j), ""), Value: testkit.Bytes(g.rng, growthValueBytes)})
		}
		if _, err := g.hostOf(node).MultiWrite(ctx, writes, base.RequestID{}); err != nil {
			g.t.Fatal(err)
		}
	}
}

// restart starts all nodes and returns their work until they can read all shards.
func (g grown) restart() (all raftnode.Counters) {
	g.t.Helper()
	g.startAll()
	return g.work()
}

func (g grown) work() (all raftnode.Counters) {
	for i := range g.nodes {
		w := g.hostOf(i).raft.engine.Counters()
		all.EntriesRead += w.EntriesRead
		all.BytesRead += w.BytesRead
		all.BytesSent += w.BytesSent
		all.SnapshotChunks += w.SnapshotChunks
	}
	return all
}

// compacted waits until an idle node has truncated its logs, which may take more than growthLogBytes for a moment.
func (g grown) compacted(node int) {
	g.t.Helper()
	testkit.Eventually(g.t, time.Minute, "snapshots of what was written", func() bool {
		return g.hostOf(node).raft.engine.Counters().ReplayBytes < growthLogBytes/2
	})
}

// kill ends all nodes as kill -9 does, once they are idle: what they have written survives, synced
// or not.
func (g grown) kill() {
	g.t.Helper()
	for i := range g.nodes {
		g.compacted(i)
	}
	left := make([]vfs.FS, len(g.nodes))
	for i, n := range g.nodes {
		left[i] = n.fs.(testdisk.CrashFS).Crash(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: g.rng})
	}
	g.stopAll()
	for i, n := range g.nodes {
		n.fs = left[i]
	}
}

// join gives a node a replica of each shard, and waits until it can read them.
func (g grown) join(node int, replica uint64) {
	g.t.Helper()
	ctx := testkit.Context(g.t)
	for _, id := range g.hostOf(node).AllShards {
		testkit.Eventually(g.t, time.Minute, "a learner", func() bool {
			return g.hostOf(node).AddLearner(ctx, g.changeOf(ctx, id.OwnGroup(), Member{Replica: replica, Node: g.peers[node].Node})) == nil
		})
		g.startReplica(node, ReplicaSpec{Group: id.OwnGroup(), Replica: replica})
	}
	g.waitCurrent(node)
}

// TestWorkAtTenTimesTheSize does the same on a small cluster and on one that is ten times as large,
// and compares counts that are the same on every machine.
func TestWorkAtTenTimesTheSize(t *testing.T) {
	testkit.NotShort(t)
	const keys = 40
	for _, c := range []struct {
		name string
		// do returns the work at a size, 1 or 10.
		do func(t *testing.T, size int) uint64
		// slack is how much more it may be at ten times the size.
		slack uint64
	}{
		{"entries that are read after a clean stop, by what was ever written", func(t *testing.T, size int) uint64 {
			g := grow(t, 1, keys, size, growthLogBytes)
			g.stopAll()
			return g.restart().EntriesRead
		}, 20},
		{"bytes of entries that are read after a kill, by what was ever written", func(t *testing.T, size int) uint64 {
			g := grow(t, 1, keys, size, growthLogBytes)
			g.kill()
			return g.restart().BytesRead
		}, 2 * growthLogBytes}, // some entries are read twice: to lead, and to apply them
		{"images sent to a node that was stopped before the others, by what there is", func(t *testing.T, size int) uint64 {
			g := grow(t, 3, keys*size, 1, 16*growthLogBytes)
			g.stop(2)
			g.write(0, 0, 8)
			g.stopAll()
			return g.restart().SnapshotChunks
		}, 0},
		{"bytes sent to a new replica, by what was ever written", func(t *testing.T, size int) uint64 {
			g := grown{newCluster(t, 2), rand.New(rand.NewPCG(1, 2))}
			g.logBytes = growthLogBytes
			g.found(func(base.ShardID) []int { return []int{0} })
			for range size {
				g.write(0, 0, keys)
			}
			g.compacted(0)
			g.join(1, 2)
			return g.work().BytesSent
		}, growthLogBytes},
	} {
		t.Run(c.name, testkit.Bubble(func(t *testing.T) {
			small, large := c.do(t, 1), c.do(t, 10)
			t.Logf("%d, at ten times the size %d", small, large)
			if large > small+c.slack {
				t.Errorf("%d, at ten times the size %d", small, large)
			}
		}))
	}
}
