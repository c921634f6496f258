package node

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

func watchedConfig(disk storage.FS) Config {
	cfg := testConfig(disk, storage.Synced)
	cfg.History.Retention, cfg.History.MaxBytes = time.Hour, 1<<30
	return cfg
}

// A watch passes over an item that is being overwritten, as the change follows. It must not do so before that write is durable.
func TestSnapshotWatchAcrossAPowerLoss(t *testing.T) {
	if testkit.Simulate(t, TestSnapshotWatchAcrossAPowerLoss) {
		return
	}
	const items = 1500 // more than a page
	key := func(i int) base.Key { return base.K("p", fmt.Sprintf("%04d", i)) }
	disk, resumed := vfs.NewCrashableMem(), make(chan struct{})
	var hangs atomic.Bool
	n := openTest(t, watchedConfig(testdisk.Faulty(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hangs.Load() && strings.HasSuffix(op.Path, ".log") {
			<-resumed
		}
		return nil
	}))))
	for i := range items {
		mustWrite(t, n, put(key(i), "old"))
	}
	seen, cursor := map[base.Key]bool{}, ""
	var writer sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for e, err := range n.Watch(ctx, base.All(), base.ReadOptions{Snapshot: true}) {
		if err != nil {
			break
		}
		if seen[e.Item.Key], cursor = true, e.Cursor(); !hangs.Swap(true) {
			writer.Go(func() { _, _ = n.Write(t.Context(), put(key(1200), "lost"), base.RequestID{}) })
			time.Sleep(time.Millisecond)
		}
	}
	crashed := disk.CrashClone(vfs.CrashCloneCfg{})
	close(resumed)
	writer.Wait()
	for e, err := range openTest(t, watchedConfig(crashed)).Watch(t.Context(), base.All(), base.ReadOptions{Snapshot: true, Cursor: cursor}) {
		if err != nil || e.Kind == base.EventReset {
			t.Fatal(e, err)
		}
		if e.Kind == base.EventCurrent {
			break
		}
		seen[e.Item.Key] = true
	}
	if len(seen) != items {
		t.Errorf("the watch has reported %d of %d items", len(seen), items)
	}
}

// A watch whose node answers, and cannot read its files, ends with the error.
func TestWatchOfFilesThatCannotBeRead(t *testing.T) {
	if testkit.Simulate(t, TestWatchOfFilesThatCannotBeRead) {
		return
	}
	var broken atomic.Bool
	cfg := watchedConfig(testdisk.Faulty(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && strings.HasSuffix(op.Path, ".sst") && op.Kind == errorfs.OpFileReadAt {
			return syscall.EIO
		}
		return nil
	})))
	n := openTest(t, cfg)
	for i := range 100 {
		mustWrite(t, n, put(base.K("p", fmt.Sprint(i)), strings.Repeat("v", 4096)))
	}
	if err := n.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	broken.Store(true)
	defer broken.Store(false)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var last error
	for _, last = range n.Watch(ctx, base.All(), base.ReadOptions{Snapshot: true}) {
	}
	if !errors.Is(last, syscall.EIO) || ctx.Err() != nil {
		t.Errorf("the watch ends with %v", last)
	}
}

// Watches that wait keep nothing of the values that they have reported. The test measures the heap, so it runs beside no other.
func TestIdleWatchesKeepNoValues(t *testing.T) {
	const watches, size = 200, 1 << 20
	n := openTest(t, watchedConfig(vfs.NewMem()))
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	var begun, puts atomic.Int64
	for range watches {
		all.Go(func() {
			begin := sync.OnceFunc(func() { begun.Add(1) })
			for e := range n.Watch(ctx, base.Primary("config"), base.ReadOptions{}) {
				if begin(); e.Kind == base.EventPut {
					puts.Add(1)
				}
			}
		})
	}
	heapAfter := func(count *atomic.Int64) int64 {
		testkit.Eventually(t, time.Minute, "an event of each watch", func() bool { return count.Load() == watches })
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heapAfter(&begun)
	mustWrite(t, n, put(base.K("config", ""), strings.Repeat("v", size)))
	if grown := heapAfter(&puts) - before; grown > watches*size/2 {
		t.Errorf("the heap has grown by %d MiB", grown>>20)
	}
}
