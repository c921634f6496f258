package api_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestHistoryDecodesNoSegmentsAhead measures the heap of the process, so it runs alone and in real time.
func TestHistoryDecodesNoSegmentsAhead(t *testing.T) {
	testkit.RowOnly(t)
	ctx, key := t.Context(), cache.K("wanted", "")
	o := restoreOptions(t, nil)
	o.Archive.Store = must(cache.DirStore(t.TempDir()))
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	var ops []cache.Op
	for i := range 1000 {
		ops = append(ops, cache.PutOp(cache.K(fmt.Sprint("unrelated/", i), ""), make([]byte, 100)))
	}
	for i := range testkit.Sized(1000, 10) {
		must(c.MultiPut(ctx, ops))
		if i%50 == 0 {
			must(c.Put(ctx, key, nil))
		}
	}
	awaitArchived(t, c)
	check(c.Close())
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc >> 20)
	}
	before, peak := heap(), 0
	for _, err := range cache.ArchiveHistory(ctx, o.Archive.Store, cache.HistoryQuery{Range: cache.OneKey(key)}) {
		check(err)
		peak = max(peak, heap()-before)
	}
	t.Logf("the live heap grew by up to %d MiB", peak)
	if peak > 40 {
		t.Fail()
	}
}
