package cache_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache"
)

// Payments like this one run concurrently on any number of nodes, although all of them use the same shop, fee account and stop switch.
func ExampleCache_MultiPut_guardedPayment() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	ann, shop := cache.K("account/ann", "balance"), cache.K("account/shop", "balance")
	stop := cache.K("system", "stop")
	must(c.Put(ctx, ann, []byte("1000")))
	must(c.Put(ctx, shop, []byte("0")))

	pay := func(amount int64) error {
		_, err := c.MultiPut(ctx, []cache.Op{
			cache.CheckOp(stop, 0),
			cache.AddOp(ann, -amount, cache.Min(0)),
			cache.AddOp(shop, amount-1, cache.IfPresent()),
			cache.AddOp(cache.K("account/fees", "balance"), 1),
			cache.AddOp(cache.K("account/shop", "today"), amount, cache.Max(500), cache.TTL(24*time.Hour)),
		}, cache.WithRequestID(cache.NewRequestID()))
		return err
	}
	fmt.Println("paid:", pay(300) == nil)
	fmt.Println("over the daily limit:", errors.Is(pay(300), cache.ErrBounds))
	must(c.Put(ctx, stop, []byte("audit")))
	fmt.Println("stopped:", errors.Is(pay(10), cache.ErrVersionMismatch))
	// Output:
	// paid: true
	// over the daily limit: true
	// stopped: true
}
