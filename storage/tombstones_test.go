package storage

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestOverlappingDeletionsStayCheap deletes thousands of ranges with the same start, too small to fill a memtable: as the history of a
// quiet shard is trimmed for hours, and as a queue is emptied. The engine cuts n of them into n*n/2 pieces for the next read.
// Allocations are those of the process, so the test does not run in parallel.
// Time is real: the deletions race with the flushes, without a pause.
func TestOverlappingDeletionsStayCheap(t *testing.T) {
	testkit.CITier(t)
	for name, deletion := range map[string]func(b *Batch, i int){
		"history": func(b *Batch, i int) { b.TrimChanges(0, base.Version(i+1)) },
		"records": func(b *Batch, i int) { b.DeleteRange(0, base.Primary("queue").Between("", fmt.Sprintf("%05d", i))) },
	} {
		cfg := memConfig(vfs.NewMem())
		cfg.MemTableBytes = 64 << 20
		s := mustOpen(t, cfg)
		for range 4 { // memtables begin small, and double
			if err := s.flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i := range testkit.Sized(8000, 1500) {
			mustWrite(t, s, func(b *Batch) { deletion(b, i) })
		}
		if waiting := s.db.Metrics().MemTable.Count; waiting > 5 {
			t.Errorf("%s: %d memtables; the deletions outrun the flushes", name, waiting)
		}
		var before, after runtime.MemStats
		testkit.Eventually(t, time.Minute, "the end of flushes", func() bool { return s.db.Metrics().MemTable.Count == 1 })
		runtime.ReadMemStats(&before)
		if _, err := s.LastChange(0, 1); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; mib > 20 {
			t.Errorf("%s: the next read allocates %d MiB", name, mib)
		}
		mustClose(t, s)
	}
}

// The head of a queue does not get slower with each job that is done, although the memtable is far from full.
func TestHeadOfAQueueStaysCheap(t *testing.T) {
	if testkit.Simulate(t, TestHeadOfAQueueStaysCheap) {
		return
	}
	cfg := memConfig(vfs.NewMem())
	cfg.MemTableBytes = 64 << 20
	s := mustOpen(t, cfg)
	for range 8 { // memtables begin small, and double
		if err := s.flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	const rounds, jobs = 400, 100
	most := int64(0)
	for round := range rounds {
		job := func(i int) base.Key { return base.K("queue", fmt.Sprintf("%09d", round*jobs+i)) }
		mustWrite(t, s, func(b *Batch) {
			for i := range jobs {
				b.Put(0, job(i), Record{Version: 1})
			}
		})
		mustWrite(t, s, func(b *Batch) {
			for i := range jobs {
				b.Delete(0, job(i))
			}
		})
		time.Sleep(100 * time.Millisecond)
		snap, err := s.NewSnapshot()
		if err != nil {
			t.Fatal(err)
		}
		before, sc := s.ScanSteps(), snap.Scan()
		_, _, err = sc.Page(t.Context(), nil, PageRequest{Range: base.Primary("queue")})
		if err := errors.Join(err, sc.Close(), snap.Close()); err != nil {
			t.Fatal(err)
		}
		most = max(most, s.ScanSteps()-before)
	}
	if most > rounds*jobs {
		t.Errorf("a look at the empty queue took %d steps, after %d puts and as many deletes", most, rounds*jobs)
	}
}
