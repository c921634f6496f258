package raftnode

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// failing is a disk of which one change fails, and every later one with it.
type failing struct {
	after  int64 // changes that still succeed
	until  int64 // changes from then on succeed too; 0: none
	err    error
	seen   atomic.Int64
	failed atomic.Int64
}

// String implements errorfs.Injector.
func (f *failing) String() string { return "failing" }

// MaybeError implements errorfs.Injector.
func (f *failing) MaybeError(op errorfs.Op) error {
	change := op.Kind.ReadOrWrite() == errorfs.OpIsWrite || op.Kind == errorfs.OpOpenDir
	if !change || op.Kind == errorfs.OpLock || !strings.Contains(op.Path, "snapshot-") {
		return nil
	}
	if errors.Is(f.err, syscall.ENOSPC) && (op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpRemoveAll) {
		return nil
	}
	if n := f.seen.Add(1); n <= f.after || f.until > 0 && n > f.until {
		return nil
	}
	f.failed.Add(1)
	return f.err
}

// over returns a file system on the failing disk.
func (f *failing) over(inner vfs.FS) vfs.FS { return creating{errorfs.Wrap(inner, f), f} }

// creating lets opening a file for writing fail, which errorfs takes for one
// for reading.
type creating struct {
	vfs.FS
	disk *failing
}

// OpenReadWrite implements vfs.FS.
func (c creating) OpenReadWrite(
	name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	if err := c.disk.MaybeError(errorfs.Op{Kind: errorfs.OpCreate, Path: name}); err != nil {
		return nil, err
	}
	return c.FS.OpenReadWrite(name, category, opts...)
}

// TestFailedDiskDoesNotPanic lets each change of a snapshot fail in turn. The
// process survives it, the host serves on as far as it has no need of the
// disk, and the disk is left as it was: the next host starts from it.
func TestFailedDiskDoesNotPanic(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFailedDiskDoesNotPanic) {
		return
	}
	every := int64(1)
	if testing.Short() {
		every = 7
	}
	points := int64(0)
	for after := int64(0); ; after += every {
		if !failedDisk(t, &failing{after: after, err: syscall.EIO}) || t.Failed() {
			break
		}
		points++
	}
	t.Logf("%d points", points)
	if points < 40/every {
		t.Errorf("only %d changes were made to fail", points)
	}
}

// failedDisk runs a host on the disk and reports whether a change failed.
func failedDisk(t *testing.T, disk *failing) bool {
	t.Helper()
	mem := vfs.NewMem()
	fs := newHostFS(disk.over(mem), testRoot, diskio.NewFence())
	nh := openHost(t, fs, testRoot, logElsewhere{})
	started := tryStartReplica(t, nh, fs)
	if started {
		for _, command := range []string{"a", "b"} {
			propose(t, nh, command)
			_ = takeSnapshot(t, nh) // refused once the disk is dead
		}
		if got := readCount(t, nh, "b"); got != 1 {
			t.Errorf("after the failure at %d: %d times b", disk.after, got)
		}
	}
	nh.Close()
	failed := disk.failed.Load() > 0
	if failed != fs.failed() {
		t.Errorf("%d changes failed, fenced: %t", disk.failed.Load(), fs.failed())
	}
	openHost(t, newHostFS(mem, testRoot, soundFence(t)), testRoot, logElsewhere{}).Close()
	return failed
}

// tryStartReplica reports whether the replica starts. It may only not do so
// because the disk is dead.
func tryStartReplica(t *testing.T, nh *dragonboat.NodeHost, fs *hostFS) bool {
	t.Helper()
	err := startOnly(nh)
	if err != nil && (!fs.failed() || !errors.Is(err, dragonboat.ErrReplicaRemoved)) {
		t.Errorf("StartReplica: %v, dead: %t", err, fs.failed())
	}
	return err == nil
}

// TestFullDiskNeverFences fills the disk at each change of a snapshot in turn, for a while: the snapshot may be
// given up, the next one is taken, and nothing is left of the first.
// It runs in real time: StartReplica holds the mutex of the NodeHost while it waits for space, which stops simulated time.
func TestFullDiskNeverFences(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	every := int64(1)
	if testing.Short() {
		every = 7
	}
	points := int64(0)
	for after := int64(0); fullDisk(t, after) && !t.Failed(); after += every {
		points++
	}
	t.Logf("%d points", points)
	if points < 30/every {
		t.Errorf("the disk was full at only %d changes", points)
	}
}

// fullDisk runs a host on a disk that is full from a change on, and reports whether it was.
func fullDisk(t *testing.T, after int64) bool {
	t.Helper()
	disk, mem := &failing{after: after, err: syscall.ENOSPC, until: after + 5}, vfs.NewMem()
	fs := newHostFS(disk.over(mem), testRoot, soundFence(t))
	fs.guard.SpaceInterval = time.Millisecond // the pauses are real
	nh := openHost(t, fs, testRoot, logElsewhere{})
	if err := startOnly(nh); err != nil {
		t.Fatal("StartReplica:", err)
	}
	propose(t, nh, "a")
	_ = takeSnapshot(t, nh) // may be given up
	propose(t, nh, "b")
	if disk.seen.Load() >= disk.until {
		if err := nextSnapshot(t, nh, disk); err != nil {
			t.Errorf("full at change %d: no snapshot when there is room again: %v", after, err)
		}
	}
	nh.Close()
	if len(fs.abandoned) > 0 {
		t.Errorf("full at change %d: not forgotten: %v", after, fs.abandoned)
	}
	openHost(t, newHostFS(mem, testRoot, soundFence(t)), testRoot, logElsewhere{}).Close()
	return disk.failed.Load() > 0
}

// nextSnapshot returns the result of the first snapshot that reaches the disk. dragonboat answers a proposal before it counts the
// entry as applied, and a snapshot before it counts that as ended. In both moments it rejects a request, and does so until the next entry.
func nextSnapshot(t *testing.T, nh *dragonboat.NodeHost, disk *failing) (err error) {
	t.Helper()
	before := disk.seen.Load()
	testkit.Eventually(t, time.Minute, "a snapshot that is begun", func() bool {
		err = takeSnapshot(t, nh)
		if !errors.Is(err, dragonboat.ErrRejected) || disk.seen.Load() > before {
			return true
		}
		propose(t, nh, "c")
		return false
	})
	return err
}

func TestDeadDiskRefuses(t *testing.T) {
	if testkit.Simulate(t, TestDeadDiskRefuses) {
		return
	}
	disk := &failing{err: syscall.EIO}
	fs := newHostFS(disk.over(vfs.NewMem()), testRoot, diskio.NewFence())
	nh := openHost(t, fs, testRoot, logElsewhere{})
	defer nh.Close()
	if _, err := fs.Create("/node/x/snapshot-1"); err != nil || !fs.failed() {
		t.Fatalf("create: %v, dead: %t", err, fs.failed())
	}
	if tryStartReplica(t, nh, fs) {
		t.Error("a replica started on a dead disk")
	}
	if _, err := fs.Lock("/node/LOCK"); err == nil {
		t.Error("locked a dead disk")
	}
}

// TestFailedDiskWhileReceiving lets each change of a snapshot that comes from
// another host fail. The receiver does not get it and does not panic.
func TestFailedDiskWhileReceiving(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFailedDiskWhileReceiving) {
		return
	}
	every := int64(4)
	if testing.Short() {
		every = 10
	}
	points := int64(0)
	for after := int64(0); receive(t, &failing{after: after, err: syscall.EIO}) && !t.Failed(); after += every {
		points++
	}
	t.Logf("%d points", points)
	if points < 24/every {
		t.Errorf("only %d changes were made to fail", points)
	}
}

// receive lets a host with this disk join another whose log is compacted, and
// reports whether a change failed.
func receive(t *testing.T, disk *failing) bool {
	t.Helper()
	sender := openHostAt(t, "sender", newHostFS(vfs.NewMem(), testRoot, soundFence(t)))
	defer sender.Close()
	if err := startOnly(sender); err != nil {
		t.Fatal(err)
	}
	propose(t, sender, strings.Repeat("large", 1<<19))
	propose(t, sender, "a")
	if err := takeSnapshot(t, sender); err != nil {
		t.Fatal(err)
	}
	if err := sender.SyncRequestAddNonVoting(withDeadline(t), testShard, 2, "receiver", 0); err != nil {
		t.Fatal(err)
	}
	fs := newHostFS(disk.over(vfs.NewMem()), testRoot, diskio.NewFence())
	receiver := openHostAt(t, "receiver", fs)
	defer receiver.Close()
	if err := startMember(receiver, 2, nil); err != nil {
		return fs.failed()
	}
	testkit.Eventually(t, time.Minute, "the snapshot, or the fault", func() bool {
		got, err := receiver.StaleRead(testShard, "a")
		return fs.failed() || err == nil && got == 1
	})
	propose(t, sender, "b")
	return fs.failed()
}
