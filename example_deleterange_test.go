package cache_test

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache"
)

func ExampleCache_DeleteRange() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	for _, key := range []string{"2025-11", "2025-12", "2026-01"} {
		must(c.Put(ctx, cache.K("statements", key), nil))
	}
	if err := c.DeleteRange(ctx, cache.Primary("statements").Prefix("2025-")); err != nil {
		panic(err)
	}
	for item, err := range c.RangeScan(ctx, cache.Primary("statements")) {
		check(err)
		fmt.Println(item.Key)
	}
	// Output: statements:2026-01
}

func ExampleDeleteRangeOp() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("rates", "DEM"), []byte("1.95583")))
	must(c.MultiPut(ctx, []cache.Op{ // readers see the old list or the new one
		cache.DeleteRangeOp(cache.Primary("rates")),
		cache.PutOp(cache.K("rates", "CHF"), []byte("0.94")),
	}))
	for item, err := range c.RangeScan(ctx, cache.Primary("rates")) {
		check(err)
		fmt.Println(item.Key)
	}
	// Output: rates:CHF
}

func ExampleTx_DeleteRange() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	must(c.Put(ctx, cache.K("cart 42", "book"), []byte("2")))
	must(c.Update(ctx, func(tx *cache.Tx) error {
		if err := tx.DeleteRange(cache.Primary("cart 42")); err != nil {
			return err
		}
		return tx.Put(cache.K("orders", "4711"), []byte("cart 42"))
	}))
	_, err := c.Get(ctx, cache.K("cart 42", "book"))
	fmt.Println(err)
	// Output: cache: get cart%2042:book: not found
}
