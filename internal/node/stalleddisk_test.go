package node

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// TestLoneWriterKeepsItsDeadline stalls the disk of a node without peers. A relaxed writer meets the stall only when the memtable is
// full. The test runs in real time, as the engine holds mutexes while it waits for the disk.
func TestLoneWriterKeepsItsDeadline(t *testing.T) {
	t.Parallel()
	for _, durability := range []storage.Durability{storage.Synced, storage.Relaxed} {
		var stalled atomic.Bool
		resume := make(chan struct{})
		n := openTest(t, testConfig(testdisk.Faulty(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if stalled.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				<-resume
			}
			return nil
		})), durability))
		stalled.Store(true)
		failed := make(chan error, 1)
		go func() { failed <- writeUntilLate(n) }()
		select {
		case err := <-failed:
			if !errors.Is(err, base.ErrIndeterminate) && !errors.Is(err, base.ErrUnavailable) {
				t.Errorf("durability %v: %v", durability, err)
			}
		case <-time.After(time.Minute):
			t.Errorf("durability %v: the writer waits for the disk, long after its deadline", durability)
		}
		close(resume)
		mustWrite(t, n, put(base.K("after", ""), "v"))
	}
}

// writeUntilLate returns the error of the first write that fails or misses its deadline; nil if many memtables were filled without one.
func writeUntilLate(n *Node) (err error) {
	w := put(base.K("k", ""), strings.Repeat("v", 4<<10))
	for i := 0; i < 10_000 && err == nil; i++ {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		_, err = n.Write(ctx, w, base.RequestID{})
		cancel()
	}
	return err
}

// TestWatcherOutlivesItsDisk: while the disk hangs, alerts go on and the health tells of it. The test runs in real time, as above.
func TestWatcherOutlivesItsDisk(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	var told atomic.Bool
	var stalled atomic.Int32
	resume := make(chan struct{})
	cfg := testConfig(testdisk.Faulty(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if (stalled.Load() > 0 || strings.Contains(op.Path, journal.FileName)) && op.Kind == errorfs.OpFileWrite {
			stalled.Add(1)
			<-resume
		}
		return nil
	})), storage.Synced)
	cfg.OnAlert = func(a base.Alert) { told.CompareAndSwap(false, a.Name == alertFenced) }
	n := openTest(t, cfg)
	defer close(resume)
	testkit.Eventually(t, time.Minute, "the write of the events", func() bool { return stalled.Load() > 0 })
	if err := writeUntilLate(n); err == nil {
		t.Fatal("the disk takes writes")
	}
	testkit.Eventually(t, time.Minute, "a health without writes", func() bool { return !n.health(t.Context()).Writes })
	if d, err := n.Diagnose(t.Context()); err != nil || d.OK {
		t.Errorf("%+v, %v", d, err)
	}
	n.life.fence(errors.New("input/output error"))
	testkit.Eventually(t, time.Minute, "storage_failed", told.Load)
}

// TestCursorIsDurable: a watch begins at no version that a power loss could take back, and give to another write.
func TestCursorIsDurable(t *testing.T) {
	t.Parallel()
	var stalled atomic.Bool
	resume, waits := make(chan struct{}), make(chan struct{})
	meet := sync.OnceFunc(func() { close(waits) })
	n := openTest(t, testConfig(testdisk.Faulty(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if stalled.Load() && strings.HasSuffix(op.Path, ".log") && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			meet()
			<-resume
		}
		return nil
	})), storage.Synced))
	for range n.Watch(t.Context(), base.All(), base.ReadOptions{}) {
		break // the history of the range has begun
	}
	stalled.Store(true)
	written := make(chan base.Version)
	go func() {
		version, _ := n.Write(t.Context(), put(base.K("k", ""), "v"), base.RequestID{})
		written <- version
	}()
	<-waits
	short, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	cursor := ""
	for e := range n.Watch(short, base.All(), base.ReadOptions{}) {
		cursor = e.Cursor()
	}
	close(resume)
	version := <-written
	if at, err := base.DecodeWatchCursor(cursor); cursor != "" && (err != nil || at.At.Version >= version) {
		t.Errorf("a cursor at %v before the write of %v was durable: %v", at.At.Version, version, err)
	}
}
