package cache_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/distributedcache/cache"
)

func ExamplePinned() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	payment := []cache.Op{
		cache.AddOp(cache.K("account/ann", "balance"), -30),
		cache.AddOp(cache.K("account/bob", "balance"), 30),
	}
	must(c.MultiPut(ctx, payment))

	// The function runs once, so it can print as it reads.
	report := func(tx *cache.Tx) error {
		for item, err := range tx.RangeScan(cache.PrimaryPrefix("account/")) {
			if err != nil {
				return err
			}
			fmt.Printf("%s = %s\n", item.Key, item.Value)
			must(c.MultiPut(ctx, payment)) // the report neither blocks nor sees this
		}
		return nil
	}
	fmt.Println(c.View(ctx, report, cache.Pinned()))

	_, err := c.Update(ctx, report, cache.Pinned())
	fmt.Println("only for View:", errors.Is(err, cache.ErrInvalid))
	// Output:
	// account/ann:balance = -30
	// account/bob:balance = 30
	// <nil>
	// only for View: true
}
