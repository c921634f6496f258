package replication

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A follower gets a copy that has nothing new, which the raft engine does not install. The log is gone all the same, so the
// data have to be on the disk.
func TestCopyThatIsSkipped(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCopyThatIsSkipped) {
		return
	}
	c, ctx, disk := newCluster(t, 3), testkit.Context(t), vfs.NewCrashableMem()
	c.nodes[2].fs = disk
	c.startAll()
	g := base.ShardID(0).OwnGroup()
	lead := func(i int) {
		testkit.Eventually(t, time.Minute, "leader", func() bool {
			if c.hostOf(i).log.Leads(0) {
				return true
			}
			_ = c.hostOf(i).TransferLeader(ctx, g, uint64(i+1))
			time.Sleep(time.Second)
			return false
		})
	}
	lead(0)
	for i := range 10 {
		mustWrite(t, ctx, c.hostOf(0), base.Write{Key: keyOn(c.hostOf(0), 0, i), Value: []byte("v")})
	}
	if err := c.hostOf(2).Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	c.net.Isolate(c.peers[2].Address)
	c.net.CutAll()
	time.Sleep(3 * time.Second)
	lead(1)
	lead(0)
	for i := range 2 {
		if err := c.hostOf(i).raft.engine.CompactLog(ctx, g, 0); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Second)
	c.net.Heal()
	time.Sleep(30 * time.Second)
	crashed := disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.Rand(t)}) // kill -9
	c.stop(2)
	c.nodes[2].fs = crashed
	c.start(2)
	if err := c.hostOf(2).StartReplica(ctx, ReplicaSpec{Group: g, Replica: 3, Founders: c.founders()}); err != nil {
		t.Errorf("after kill -9: %v", err)
	}
}

// A replica whose start could not be recorded at once is not taken for a new one when its log is lost.
func TestStartIsRecordedLater(t *testing.T) {
	if testkit.Simulate(t, TestStartIsRecordedLater) {
		return
	}
	c, ctx, disk := newCluster(t, 2), testkit.Context(t), vfs.NewMem()
	var once atomic.Bool
	c.nodes[1].fs = testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "started/shard-0-") && !once.Swap(true) {
			return syscall.EMFILE
		}
		return nil
	}))
	c.found(func(base.ShardID) []int { return []int{0} })
	g := base.ShardID(0).OwnGroup()
	c.leader(0)
	mustWrite(t, ctx, c.hostOf(0), base.Write{Key: keyOn(c.hostOf(0), 0, 1), Value: []byte("v")})
	c.moveReplica(ctx, 0, 0, 1, 7)
	time.Sleep(time.Minute)
	c.stop(1)
	if err := disk.RemoveAll("/raft"); err != nil {
		t.Fatal(err)
	}
	c.start(1)
	err := c.hostOf(1).StartReplica(ctx, ReplicaSpec{Group: g, Replica: 7})
	if kept, _ := c.nodes[1].store.HasShard(0); !once.Load() || !errors.Is(err, base.ErrCorrupt) || !kept {
		t.Errorf("the start gives %v; the data are kept: %v", err, kept)
	}
}

// A replica whose newest snapshot is a copy, long installed and shrunk, starts while the store has no room for a flush.
func TestStartAfterACopyWithoutRoom(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStartAfterACopyWithoutRoom) {
		return
	}
	c, ctx, disk := newCluster(t, 3), testkit.Context(t), vfs.NewCrashableMem()
	c.nodes[2].fs = disk
	c.startAll()
	c.stop(2)
	put := func(s base.ShardID, i int) {
		if err := c.do(ctx, s, func(h *Host) error {
			_, err := h.Write(ctx, &base.Write{Key: keyOn(h, s, i), Value: []byte("v")}, base.RequestID{})
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 10 {
		put(1, i)
	}
	for i := range 2 {
		if err := c.hostOf(i).raft.engine.CompactLog(ctx, base.ShardID(1).OwnGroup(), 0); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Second)
	c.start(2)
	c.startReplicas(2, onAll)
	c.waitCurrent(2)
	time.Sleep(10 * time.Second)
	put(0, 1) // to be replayed
	time.Sleep(2 * time.Second)
	crashed := disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.Rand(t)})
	c.stop(2)
	var full atomic.Bool
	c.nodes[2].fs = testdisk.Faulty(crashed, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpFileWrite && strings.HasPrefix(op.Path, "/data") && strings.HasSuffix(op.Path, ".sst") {
			return syscall.ENOSPC
		}
		return nil
	}))
	c.start(2)
	full.Store(true)
	for s := range base.ShardID(2) {
		if err := c.hostOf(2).StartReplica(ctx, ReplicaSpec{Group: s.OwnGroup(), Replica: 3, Founders: c.founders()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
	}
	c.stop(0) // now the vote of node 2 is needed
	time.Sleep(time.Minute)
	for s := range base.ShardID(2) {
		call, end := context.WithTimeout(ctx, 10*time.Second)
		_, err := c.hostOf(1).Get(call, s, keyOn(c.hostOf(1), s, 1), base.ReadOptions{})
		end()
		if err != nil {
			t.Errorf("shard %d: %v", s, err)
		}
	}
	full.Store(false)
	time.Sleep(10 * time.Second)
}
