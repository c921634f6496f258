package kvfsm

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// TestPrefetchReadsInParallel lets the reads of a disk through one by one: the first key is
// read alone, the others are not.
func TestPrefetchReadsInParallel(t *testing.T) {
	if testkit.Simulate(t, TestPrefetchReadsInParallel) {
		return
	}
	disk := &testdisk.StalledReads{Dir: "/db"}
	b := &bench{t: t, fs: testdisk.Faulty(vfs.NewMem(), disk)}
	b.open()
	defer func() { _ = b.store.Close() }()
	var cmds []*logentry.Command
	value := testkit.Bytes(testkit.Rand(t), 64<<10) // for each a block of its own
	for i := range 10 {
		w := base.Write{Key: base.K(fmt.Sprint(i), ""), Value: value}
		b.apply(&logentry.Command{Writes: []base.Write{w}})
		w.Cond.Kind = base.CondVersion
		cmds = append(cmds, &logentry.Command{Writes: []base.Write{w}})
	}
	if err := b.store.Flush(testkit.Context(t)); err != nil {
		t.Fatal(err)
	}
	b.reopen()
	disk.Stall()
	var reader sync.WaitGroup
	reader.Go(func() { b.m.Prefetch(cmds...) })
	testkit.Eventually(t, time.Second, "reads of several keys at a time", func() bool {
		waiting := disk.Waiting()
		if waiting == 1 {
			disk.Step()
		}
		return waiting > 1
	})
	disk.Resume()
	reader.Wait()
}
