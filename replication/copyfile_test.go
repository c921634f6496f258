package replication

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// copyBytes is the size of a copy: several blocks of its file.
const copyBytes = 5 << 20

// startCopy returns a cluster whose last node is about to get a copy of shard 0. onDisk sees what that node does to its disk.
func startCopy(t *testing.T, onDisk func(c *cluster, disk *vfs.MemFS, op errorfs.Op)) (*cluster, *vfs.MemFS) {
	c, ctx, disk := newCluster(t, 3), testkit.Context(t), vfs.NewCrashableMem()
	c.snapshots = 4
	c.nodes[2].fs = testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error { onDisk(c, disk, op); return nil }))
	c.startAll()
	c.stop(2)
	value := testkit.Bytes(testkit.Rand(t), copyBytes/20)
	for i := range 20 {
		if err := c.do(ctx, 0, func(h *Host) error {
			_, err := h.Write(ctx, &base.Write{Key: keyOn(h, 0, i), Value: value}, base.RequestID{})
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	c.start(2)
	c.startReplicas(2, onAll)
	return c, disk
}

func isOfACopy(op errorfs.Op) bool {
	return strings.Contains(op.Path, ".receiving") && strings.HasSuffix(op.Path, ".gbsnap")
}

// bytesOfCopies returns the size of the copies that have not arrived as a whole.
func bytesOfCopies(disk vfs.FS) (sum int64) {
	for path, size := range testdisk.Files(disk, "/raft") {
		if strings.Contains(path, ".receiving") {
			sum += size
		}
	}
	return sum
}

// A copy that is cut or meets a crash takes no space, also if its replica never starts again.
func TestInterruptedCopyTakesNoSpace(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestInterruptedCopyTakesNoSpace) {
		return
	}
	var crashed atomic.Pointer[vfs.MemFS]
	c, disk := startCopy(t, func(c *cluster, disk *vfs.MemFS, op errorfs.Op) {
		if isOfACopy(op) && op.Kind == errorfs.OpOpen && crashed.Load() == nil && bytesOfCopies(disk) > 1<<20 {
			crashed.Store(disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.Rand(t)}))
			c.net.Isolate(c.peers[2].Address)
			c.net.CutAll()
		}
	})
	testkit.Eventually(t, time.Minute, "half of a copy", func() bool { return crashed.Load() != nil })
	testkit.Eventually(t, time.Minute, "the space of the copy", func() bool { return bytesOfCopies(disk) == 0 })
	c.net.Heal()
	c.waitCurrent(2)
	c.stopAll()
	if c.nodes[2].fs = crashed.Load(); bytesOfCopies(c.nodes[2].fs) == 0 {
		t.Fatal("the crash has left nothing of the copy")
	}
	if c.start(2); bytesOfCopies(c.nodes[2].fs) != 0 {
		t.Error("the copy has outlasted a start")
	}
}

// A flipped bit in the file of a copy, before or after that has shrunk, gives ErrCorrupt or does no harm; a missing file gives ErrCorrupt.
// The process goes on.
func TestDamagedFileOfACopy(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDamagedFileOfACopy) {
		return
	}
	rng := testkit.Rand(t)
	all := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng}
	var whole atomic.Pointer[vfs.MemFS]
	c, disk := startCopy(t, func(_ *cluster, disk *vfs.MemFS, op errorfs.Op) {
		if strings.HasSuffix(op.Path, ".shrunk") && whole.Load() == nil {
			whole.Store(disk.CrashClone(all))
		}
	})
	c.waitCurrent(2)
	testkit.Eventually(t, time.Minute, "a copy that was installed", func() bool { return whole.Load() != nil })
	c.stopAll()
	for _, disk := range []*vfs.MemFS{whole.Load(), disk} {
		path, size := fileOfTheCopy(t, disk)
		flip := func(at int64) func(vfs.FS) {
			return func(disk vfs.FS) { flipBit(t, disk, path, at, rng.IntN(8)) }
		}
		start := func(damage func(vfs.FS)) error {
			c.nodes[2].fs = disk.CrashClone(all)
			damage(c.nodes[2].fs)
			c.start(2)
			defer c.stop(2)
			defer time.Sleep(time.Second) // dragonboat reads the file on a goroutine of its own
			return c.hostOf(2).StartReplica(t.Context(), ReplicaSpec{Group: base.ShardID(0).OwnGroup(), Replica: 3})
		}
		if err := start(func(vfs.FS) {}); err != nil {
			t.Errorf("a sound file of %d bytes: %v", size, err)
		}
		if err := start(func(disk vfs.FS) { _ = disk.Remove(path) }); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("without the file of %d bytes: %v", size, err)
		}
		for _, at := range []int64{1, 1024, size - 17, 1024 + rng.Int64N(size-1024-16)} {
			if err := start(flip(at)); !errors.Is(err, base.ErrCorrupt) {
				t.Errorf("byte %d of %d: %v", at, size, err)
			}
		}
		for range 4 {
			at := rng.Int64N(64) // the header
			if err := start(flip(at)); err != nil && !errors.Is(err, base.ErrCorrupt) {
				t.Errorf("byte %d of %d: %v", at, size, err)
			}
		}
	}
}

// A copy that is damaged after it has arrived, and before it is installed, fails its node with ErrCorrupt. The process goes on.
func TestCopyDamagedBeforeItIsInstalled(t *testing.T) {
	for name, at := range map[string]int64{"header": 1, "first block": 2000, "last block": copyBytes} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			var damaged atomic.Bool
			c, _ := startCopy(t, func(_ *cluster, disk *vfs.MemFS, op errorfs.Op) {
				arrived := strings.HasSuffix(op.Path, ".gbsnap") && strings.Contains(op.Path, "snapshot-1-3") && !isOfACopy(op)
				if info, err := disk.Stat(op.Path); arrived && err == nil && info.Size() > copyBytes && !damaged.Swap(true) {
					flipBit(t, disk, op.Path, at, 7)
				}
			})
			select {
			case err := <-c.nodes[2].fail:
				if !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), ".gbsnap") {
					t.Errorf("the node has failed with %v", err)
				}
			case <-time.After(time.Minute):
				t.Errorf("the node goes on; damaged: %v", damaged.Load())
			}
		}))
	}
}

// fileOfTheCopy returns the file of the newest snapshot of shard 0.
func fileOfTheCopy(t *testing.T, disk vfs.FS) (newest string, size int64) {
	for path, bytes := range testdisk.Files(disk, "/raft") {
		if strings.Contains(path, "snapshot-1-3") && strings.HasSuffix(path, ".gbsnap") && path > newest {
			newest, size = path, bytes
		}
	}
	if newest == "" {
		t.Fatal("there is no snapshot")
	}
	return newest, size
}

func flipBit(t *testing.T, disk vfs.FS, path string, at int64, bit int) {
	f, err := disk.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	if _, err = f.ReadAt(b[:], at); err == nil || errors.Is(err, io.EOF) {
		b[0] ^= 1 << bit
		_, err = f.WriteAt(b[:], at)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}
