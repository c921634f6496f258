package sololog

import (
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
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// failingSync holds up the syncs of the write-ahead log, and then fails them.
type failingSync struct {
	armed   atomic.Bool
	waiting atomic.Int32
	fail    chan struct{}
}

func (d *failingSync) MaybeError(op errorfs.Op) error {
	sync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo
	if !d.armed.Load() || !sync || !strings.HasSuffix(op.Path, ".log") {
		return nil
	}
	d.waiting.Add(1)
	<-d.fail
	return syscall.EIO
}

// An fsync fails while a delete, and an Update that has scanned a range, are queued behind it. All calls end with an
// error, and the process lives.
func TestFailedSyncWithADeleteAndAScanQueued(t *testing.T) {
	if testkit.Simulate(t, TestFailedSyncWithADeleteAndAScanQueued) {
		return
	}
	ctx := testkit.Context(t)
	disk := &failingSync{fail: make(chan struct{})}
	f := &soloFixture{t: t, fs: testdisk.Faulty(vfs.NewMem(), errorfs.InjectorFunc(disk.MaybeError)), durability: storage.Synced, clock: time.Now}
	f.open()
	if err := f.Propose(ctx, one("victim", base.Cond{})); err != nil {
		t.Fatal(err)
	}
	disk.armed.Store(true)
	var calls sync.WaitGroup
	propose := func(name string, txn *logentry.Txn) {
		calls.Go(func() {
			if err := f.log.Propose(ctx, txn); err == nil {
				t.Errorf("%s was acknowledged", name)
			}
		})
	}
	queued := func(n int) {
		testkit.Eventually(t, time.Second, "a queue", func() bool { return f.log.queue.len() == n })
	}
	propose("first", one("a", base.Cond{}))
	testkit.Eventually(t, time.Second, "a sync", func() bool { return disk.waiting.Load() > 0 })
	propose("second", one("b", base.Cond{})) // is applied, and waits for the syncer
	testkit.Eventually(t, time.Second, "the second to be applied", func() bool {
		head, err := f.store.Space(0).Head(base.K("b", ""))
		return err == nil && head.Exists()
	})
	remove := one("victim", base.Cond{})
	remove.Parts[0].Command.Writes[0] = base.Write{Kind: base.WriteDelete, Key: base.K("victim", "")}
	propose("delete", remove)
	queued(1)
	scanned := one("new", base.Cond{})
	scanned.Parts[0].Command.Ranges = []logentry.RangeRead{{Range: base.Primary("elsewhere")}}
	propose("update with a scan", scanned)
	queued(2)
	close(disk.fail)
	calls.Wait()
	f.log.Close()
	_ = f.store.Close()
}

// A group that is dropped behind a failed sync does not make the writes before it count as durable.
func TestDroppedGroupBehindAFailedSync(t *testing.T) {
	f := &soloFixture{t: t, fs: vfs.NewMem(), durability: storage.Synced, clock: time.Now}
	f.open()
	defer func() { f.log.Close(); _ = f.store.Close() }()
	lost := f.log.NewestVersion() + 1
	_ = f.log.indeterminate(syscall.EIO)
	f.log.finish(&batch{writes: f.store.NewBatch(), version: lost + 1, err: inflight.NotApplied(syscall.EIO)})
	if err := f.log.WaitDurable(t.Context(), 0, lost); err == nil {
		t.Error("a write whose sync has failed counts as durable")
	}
}
