package cache_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache"
)

func ExampleAdmin_ArchiveBase() {
	ctx, tmp := context.Background(), must(os.MkdirTemp("", "cache-example"))
	defer os.RemoveAll(tmp)
	store := must(cache.DirStore(filepath.Join(tmp, "archive")))
	c := must(cache.Open(cache.Options{Dir: filepath.Join(tmp, "data"), Shards: 1, Archive: cache.ArchiveOptions{Store: store}}))
	defer c.Close()

	status := must(c.Admin().ArchiveBase(ctx))
	for _, lineage := range must(cache.InspectArchiveWith(ctx, store, cache.ArchiveInspectOptions{Full: true})) {
		fmt.Println(lineage.ID == status.Lineage, len(lineage.Intervals))
	}
	// Output: true 1
}
