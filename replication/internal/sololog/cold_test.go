package sololog

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// one returns a transaction with one write.
func one(key string, cond base.Cond) *logentry.Txn {
	w := base.Write{Key: base.K(key, ""), Value: []byte(key), Cond: cond}
	return &logentry.Txn{Parts: []logentry.Part{{Command: logentry.Command{Writes: []base.Write{w}}}}}
}

// TestNobodyWaitsForWhatOthersRead stops all reads of the disk while somebody needs one: for a
// condition on a key that is in no cache, or to see whether what he scanned is still so. What needs
// none goes on.
func TestNobodyWaitsForWhatOthersRead(t *testing.T) {
	scanned := one("new", base.Cond{})
	scanned.Parts[0].Command.Ranges = []logentry.RangeRead{{Range: base.All()}}
	for name, txn := range map[string]*logentry.Txn{
		"condition": one("cold5", base.Cond{Kind: base.CondVersion}),
		"range":     scanned,
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			ctx := testkit.Context(t)
			disk := &testdisk.StalledReads{Dir: "/db"}
			f := &soloFixture{t: t, fs: testdisk.Faulty(vfs.NewMem(), disk), durability: storage.Synced, clock: testkit.NewClock(time.Time{}).Now}
			f.open()
			defer f.close()
			for i := range 10 { // large, so that each is in a block of its own
				txn := one(fmt.Sprint("cold", i), base.Cond{})
				txn.Parts[0].Command.Writes[0].Value = make([]byte, 64<<10)
				if err := f.Propose(ctx, txn); err != nil {
					t.Fatal(err)
				}
			}
			if err := f.store.Flush(ctx); err != nil {
				t.Fatal(err)
			}
			f.close() // then no cache has what was written
			f.open()
			disk.Stall()
			free := sync.OnceFunc(disk.Resume)
			defer free()
			done := make(chan error, 1)
			go func() { done <- f.Propose(ctx, txn) }()
			testkit.Eventually(t, time.Second, "a read", func() bool { return disk.Waiting() > 0 })
			for i := range 3 {
				if err := f.Propose(ctx, one(fmt.Sprint("other", i), base.Cond{})); err != nil {
					t.Fatal(err)
				}
			}
			free()
			if err := <-done; err != nil || txn.Result.Status == logentry.StatusApplied {
				t.Errorf("%v, status %d: the key is there", err, txn.Result.Status)
			}
		}))
	}
}

// TestOneOfAllWhoScanned has many find a range empty and write into it, each proven for itself.
// Only one may be right.
func TestOneOfAllWhoScanned(t *testing.T) {
	ctx := testkit.Context(t)
	f := &soloFixture{t: t, fs: vfs.NewMem(), durability: storage.Synced, clock: time.Now}
	f.open()
	defer f.close()
	for round := range 20 {
		span := base.Primary(fmt.Sprint("round", round))
		var applied, conflicts atomic.Int64
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() {
				w := base.Write{Key: base.Key{Primary: span.Start.Primary, Secondary: fmt.Sprint(i)}}
				txn := &logentry.Txn{Parts: []logentry.Part{{Command: logentry.Command{
					Writes: []base.Write{w}, Ranges: []logentry.RangeRead{{Range: span}},
				}}}}
				if err := f.Propose(ctx, txn); err != nil {
					t.Error(err)
				}
				switch txn.Result.Status {
				case logentry.StatusApplied:
					applied.Add(1)
				case logentry.StatusConflict:
					conflicts.Add(1)
				}
			})
		}
		all.Wait()
		if applied.Load() != 1 || conflicts.Load() != 49 {
			t.Fatalf("%d were applied, %d met a conflict", applied.Load(), conflicts.Load())
		}
	}
	if open, slots := f.log.watches.open.Load(), len(f.log.watches.slots); open+int64(slots) != 0 {
		t.Errorf("%d watches and %d of their places are left", open, slots)
	}
}

// TestWatchKnowsItsRanges compares the sorted union of ranges with the ranges.
func TestWatchKnowsItsRanges(t *testing.T) {
	rng := testkit.Rand(t)
	key := func() base.Key { return base.K(string(rune('a'+rng.IntN(12))), "") }
	for range 500 {
		txn := &logentry.Txn{Parts: make([]logentry.Part, 1)}
		var ranges []base.Range
		for range 1 + rng.IntN(5) {
			r := base.Range{Start: key(), End: key()}
			if rng.IntN(8) == 0 {
				r.End = base.Key{}
			}
			ranges = append(ranges, r)
			txn.Parts[0].Command.Ranges = append(txn.Parts[0].Command.Ranges, logentry.RangeRead{Range: r})
		}
		all := newWatches()
		if err := all.begin(t.Context(), txn); err != nil {
			t.Fatal(err)
		}
		w, _ := all.end(txn)
		for c := 'a'; c < 'm'; c++ {
			k, want := base.K(string(c), ""), false
			for _, r := range ranges {
				want = want || r.Contains(k)
			}
			if w.has(0, k) != want || w.has(1, k) {
				t.Fatalf("%v in %v: %v", k, ranges, !want)
			}
		}
	}
}
