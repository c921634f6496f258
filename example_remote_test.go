package cache_test

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache"
)

func ExampleRemote() {
	c, ctx := inMemory(), context.Background() // in a program without a node, use client.Open
	defer c.Close()
	owners := cache.NewTable(cache.Remote(c), cache.JSON[[]string]())
	key := cache.K("account/1", "owners")
	for _, name := range []string{"Ann", "Bob"} {
		must(owners.Update(ctx, key, func(e *cache.Entry[[]string]) error {
			e.Value = append(e.Value, name)
			return nil
		}))
	}
	fmt.Println(must(owners.Get(ctx, key)).Value)
	// Output: [Ann Bob]
}
