package cache_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache"
)

// A switchover demotes the primary and promotes its standby. It loses nothing.
func ExampleAdmin_Promote() {
	ctx := context.Background()
	must := func(_ any, err error) {
		if err != nil {
			panic(err)
		}
	}
	dir, err := os.MkdirTemp("", "sites")
	must(dir, err)
	defer os.RemoveAll(dir)
	store, err := cache.DirStore(filepath.Join(dir, "archive"))
	must(store, err)

	opts := cache.Options{Dir: filepath.Join(dir, "east"), Archive: cache.ArchiveOptions{Store: store}}
	east, err := cache.Open(opts)
	must(east, err)
	defer east.Close()
	must(east.Admin().ArchiveBase(ctx)) // a standby starts from a base backup

	opts.Dir = filepath.Join(dir, "west")
	opts.Standby.Bootstrap = true
	west, err := cache.Open(opts)
	must(west, err)
	defer west.Close()

	must(east.Put(ctx, cache.K("account", "1"), []byte("100")))
	must(east.Admin().Demote(ctx))
	must(west.Admin().Promote(ctx, cache.PromoteOptions{}))

	item, err := west.Get(ctx, cache.K("account", "1"))
	fmt.Println(east.SiteRole(), west.SiteRole(), string(item.Value), err)
	// Output: standby primary 100 <nil>
}
