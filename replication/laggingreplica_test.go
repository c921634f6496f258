package replication

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestLaggingReplica: a replica that applies nothing for a while takes a bounded number of entries, however much the two
// others write, and has everything soon after it goes on.
func TestLaggingReplica(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLaggingReplica) {
		return
	}
	const limit, valueBytes, writes = 1 << 20, 128 << 10, 64
	c, ctx, key := newCluster(t, 3), testkit.Context(t), base.K("p", "s")
	c.unapplied = limit
	applying := make([]testkit.RWLock, 3)
	for i, n := range c.nodes {
		n.applying = &applying[i]
	}
	c.startAll()
	shard := c.hostOf(0).ShardOf(key)
	group := c.hostOf(0).raft.groupIDOf(shard)
	leads := slices.Index(c.nodes, c.leader(shard))
	lags := (leads + 1) % 3
	applying[lags].Lock()
	value := []byte(nil)
	for i := range writes {
		value = bytes.Repeat([]byte{byte(i)}, valueBytes)
		if _, err := c.hostOf(leads).Write(ctx, &base.Write{Key: key, Value: value}, base.RequestID{}); err != nil {
			t.Errorf("write %d while one replica of three lags behind: %v", i, err)
			break
		}
	}
	log := c.hostOf(lags).raft.engine.LogBytes(group)
	applying[lags].Unlock()
	// One message may have a megabyte, and some may be on their way when the limit is reached.
	if log < limit || log > 4*limit {
		t.Errorf("the replica that lags behind has taken %d bytes of the %d that were written", log, writes*valueBytes)
	}
	testkit.Eventually(t, time.Minute, "a replica that has caught up", func() bool {
		r := c.hostOf(lags).Shard(shard).Replica()
		if r == nil || !r.Current {
			return false
		}
		rec, err := c.nodes[lags].store.Space(shard).Get(key)
		return err == nil && bytes.Equal(rec.Value, value)
	})
}

// After a power loss the replica has more entries than it may take, and does not know that they are committed. A new leader
// tells it so only with further entries.
func TestLaggingReplicaAfterAPowerLoss(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLaggingReplicaAfterAPowerLoss) {
		return
	}
	c, ctx, key := newCluster(t, 3), testkit.Context(t), base.K("p", "s")
	c.unapplied = 1 << 20
	for _, n := range c.nodes {
		n.fs = vfs.NewCrashableMem()
	}
	c.startAll()
	value := testkit.Bytes(testkit.Rand(t), 256<<10)
	write := func(h *Host) error {
		_, err := h.Write(ctx, &base.Write{Key: key, Value: value}, base.RequestID{})
		return err
	}
	shard := c.hostOf(0).ShardOf(key)
	for range 32 {
		if err := c.do(ctx, shard, write); err != nil {
			t.Fatal(err)
		}
	}
	var crashed []vfs.FS
	for _, n := range c.nodes {
		crashed = append(crashed, n.fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{}))
	}
	c.stopAll()
	for i, n := range c.nodes {
		n.fs = crashed[i]
	}
	c.startAll()
	if err := c.do(ctx, shard, write); err != nil {
		t.Error(err)
	}
}
