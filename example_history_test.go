package cache_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache"
)

func ExampleArchiveHistory() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	store := must(cache.DirStore(filepath.Join(tmp, "archive")))
	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data"), Shards: 1, Archive: cache.ArchiveOptions{Store: store}}))
	must(c.Admin().ArchiveBase(ctx))
	balance := cache.K("account/ann", "balance")
	opened := must(c.Put(ctx, balance, []byte("100")))
	must(c.MultiPut(ctx, []cache.Op{cache.AddOp(balance, -30)}))
	must(c.Delete(ctx, balance))
	check(c.Close())

	for change, err := range cache.ArchiveHistory(ctx, store, cache.HistoryQuery{Range: cache.OneKey(balance), From: opened.Time()}) {
		check(err)
		fmt.Printf("%s %q -> %q\n", change.Kind, change.Previous.Value, change.Item.Value)
	}
	// Output:
	// put "" -> "100"
	// current "" -> ""
	// put "100" -> "70"
	// delete "70" -> ""
}
