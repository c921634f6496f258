package api_test

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func numberedPage(i int) cache.Key { return cache.K(fmt.Sprint("page/", i), "") }

// putPrimaries writes a multiple of 1,000 primaries under page/.
func putPrimaries(ctx context.Context, c *cache.Cache, count int) {
	for first := 0; first < count; first += 1000 {
		ops := make([]cache.Op, 1000)
		for i := range ops {
			ops[i] = cache.PutOp(numberedPage(first+i), []byte("x"))
		}
		must(c.MultiPut(ctx, ops))
	}
}

// cursorAtPresent starts the history of a range, and returns a cursor into it.
func cursorAtPresent(ctx context.Context, c *cache.Cache, r cache.Range) (cursor string) {
	for e, err := range c.Watch(ctx, r) {
		check(err)
		if e.Kind == cache.EventCurrent {
			return e.Cursor()
		}
	}
	return ""
}

func TestArchivedRangeDeletionIsOneChangePerShard(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchivedRangeDeletionIsOneChangePerShard) {
		return
	}
	ctx := testkit.Context(t)
	o, store := archiveOptions(t, nil)
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	putPrimaries(ctx, c, 2000)
	cursorAtPresent(ctx, c, cache.PrimaryPrefix("channel/"))
	point := awaitArchived(t, c)
	before, _ := wantRestored(t, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{ToVersion: point}, everyItem(t, c))
	check(c.DeleteRange(ctx, cache.All()))
	check(c.Close())
	after, _ := wantRestored(t, store, restoreOptions(t, nil), cache.ArchiveRestoreOptions{}, nil)
	if got := after.Changes - before.Changes; got != 6 { // one for each part between the reserved prefixes
		t.Errorf("the deletion took %d changes", got)
	}
}

// TestRangeDeletionDuringWrites compares a watcher's mirror and a restore with the cache. Shards delete at different versions, so
// some of the concurrent writes survive.
func TestRangeDeletionDuringWrites(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRangeDeletionDuringWrites) {
		return
	}
	ctx, c := testkit.Context(t), openArchivingCluster(t)
	c.grow(6)
	pages := cache.PrimaryPrefix("page/")
	cursor := cursorAtPresent(ctx, c.nodes[5], cache.All())
	putPrimaries(ctx, c.nodes[0], 27_000) // more than one command of a shard lists
	var work sync.WaitGroup
	for w, n := range c.nodes {
		work.Go(func() {
			for i := range 20 {
				ops := []cache.Op{cache.PutOp(numberedPage(w*1000+i), nil), cache.PutOp(numberedPage(-w*1000-i-1), nil)}
				must(n.MultiPut(ctx, ops, cache.WithRequestID(cache.NewRequestID())))
			}
		})
	}
	time.Sleep(2 * time.Millisecond)
	check(c.nodes[1].DeleteRange(ctx, pages))
	work.Wait()
	mirror := map[cache.Key]cache.Version{}
	for e, err := range c.nodes[4].Watch(ctx, cache.All(), cache.From(cursor)) {
		check(err)
		if e.Kind == cache.EventCurrent {
			break
		}
		mirror[e.Item.Key] = e.Item.Version
		if e.Kind == cache.EventDelete {
			delete(mirror, e.Item.Key)
		}
	}
	left := map[cache.Key]cache.Version{}
	for item, err := range c.nodes[2].RangeScan(ctx, pages) {
		check(err)
		left[item.Key] = item.Version
	}
	if !maps.Equal(mirror, left) || len(left) > 240 {
		t.Errorf("the mirror has %d keys, and the cache %d", len(mirror), len(left))
	}
	wantArchived(t, c.nodes[0], c.bucket, c.keys[c.archiver()])
}

func TestOutcomeOfARangeDeletionHasItsVersion(t *testing.T) {
	ctx, c, id := testkit.Context(t), cachetest.Open(t, restoreOptions(t, nil)), cache.NewRequestID()
	cursor := cursorAtPresent(ctx, c, cache.All())
	check(c.DeleteRange(ctx, cache.Primary("cart"), cache.WithRequestID(id)))
	outcome, version, err := c.Outcome(ctx, id)
	check(err)
	for e, err := range c.Watch(ctx, cache.All(), cache.From(cursor), cache.Limit(1)) {
		if err != nil || outcome != cache.OutcomeApplied || version != e.Item.Version {
			t.Errorf("outcome %v at version %d; the event is %+v, %v", outcome, version, e, err)
		}
	}
}

// BenchmarkArchiveRangeDeletion deletes 200,000 primaries of a standalone node. Run it with -benchtime 5x. It reports the
// milliseconds without an archive, with one, and with a watch of all the keys.
func BenchmarkArchiveRangeDeletion(b *testing.B) {
	ctx := b.Context()
	names := []string{"plain-ms", "archived-ms", "watched-ms"}
	sides := []*cache.Cache{
		openEncryptedNodes(b, 1, nil)[0], openEncryptedNodes(b, 1, must(cache.DirStore(b.TempDir())))[0], openEncryptedNodes(b, 1, nil)[0],
	}
	cursorAtPresent(ctx, sides[2], cache.All())
	took := make([]time.Duration, len(sides))
	for b.Loop() {
		for i, c := range sides {
			putPrimaries(ctx, c, 200_000)
			awaitUpload(b, sides[1])
			began := time.Now()
			check(c.DeleteRange(ctx, cache.PrimaryPrefix("page/")))
			took[i] += time.Since(began)
		}
	}
	for i, name := range names {
		b.ReportMetric(took[i].Seconds()*1000/float64(b.N), name)
	}
}

// BenchmarkArchiveRequestIDs makes payments on two standalone nodes with archives, one of which holds the format of 0.2.0 and so
// archives no request IDs. Run it with -benchtime 10x. It reports the ratios of their throughput and CPU time.
func BenchmarkArchiveRequestIDs(b *testing.B) {
	var sides []*cache.Cache
	for _, format := range []int{4, 5} {
		archive := cache.ArchiveOptions{Store: must(cache.DirStore(b.TempDir()))}
		sides = append(sides, cachetest.Open(b, cachetest.WithFormat(b, format, cache.Options{Dir: b.TempDir(), Archive: archive})))
	}
	var took, cpu [2]time.Duration
	for b.Loop() {
		for side, c := range sides {
			began, before := time.Now(), testkit.CPUTime()
			var payers sync.WaitGroup
			for payer := range 64 {
				payers.Go(func() {
					for i := range 400 {
						ops := []cache.Op{cache.AddOp(numberedPage(payer*400+i), -1), cache.AddOp(cache.K("shop", ""), 1)}
						must(c.MultiPut(b.Context(), ops, cache.WithRequestID(cache.NewRequestID())))
					}
				})
			}
			payers.Wait()
			took[side] += time.Since(began)
			awaitUpload(b, c)
			cpu[side] += testkit.CPUTime() - before
		}
	}
	b.ReportMetric(took[0].Seconds()/took[1].Seconds(), "throughput")
	b.ReportMetric(cpu[1].Seconds()/cpu[0].Seconds(), "cpu")
}
