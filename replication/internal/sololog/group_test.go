package sololog

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// TestGroupsGrowWithTheirCallers has writers come while a sync runs, and ten times as many: they
// share as few groups, each with a sync of its own.
func TestGroupsGrowWithTheirCallers(t *testing.T) {
	if testkit.Simulate(t, TestGroupsGrowWithTheirCallers) {
		return
	}
	groups := map[int]uint64{}
	for _, callers := range []int{40, 400} {
		ctx := testkit.Context(t)
		stalled, resumed := make(chan struct{}), make(chan struct{})
		var stall sync.Once
		disk := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) && strings.HasSuffix(op.Path, ".log") {
				stall.Do(func() {
					close(stalled)
					<-resumed
				})
			}
			return nil
		})
		f := &soloFixture{t: t, fs: vfs.NewMem(), durability: storage.Synced, clock: testkit.NewClock(time.Time{}).Now}
		f.open() // with syncs of its own
		f.close()
		f.fs = testdisk.Faulty(f.fs, disk)
		f.open()
		before := f.log.applying.Read().Count
		var all sync.WaitGroup
		write := func(i int) {
			all.Go(func() {
				if err := f.Propose(ctx, one(fmt.Sprint("key", i), base.Cond{})); err != nil {
					t.Error(err)
				}
			})
		}
		write(0)
		<-stalled
		write(1) // is applied, and the apply loop waits for the sync
		testkit.Eventually(t, time.Second, "a group behind the sync", func() bool { return f.log.applying.Read().Count == before+2 })
		for i := range callers - 1 {
			write(i + 2)
		}
		testkit.Eventually(t, time.Second, "all writers", func() bool { return f.log.queue.len() == callers-1 })
		close(resumed)
		all.Wait()
		groups[callers] = f.log.applying.Read().Count - before
		f.close()
	}
	if groups[400] > groups[40]+1 || groups[40] > 5 {
		t.Errorf("so many writers, so many groups: %v", groups)
	}
}
