package cache_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/distributedcache/cache"
)

// invoice numbers an invoice, once for each order.
func invoice(ctx context.Context, c *cache.Cache, order string, id cache.RequestID) (number string, err error) {
	result, repeated := cache.K("order/"+order, "invoice"), false
	_, err = c.Update(ctx, func(tx *cache.Tx) error {
		if stored, err := tx.Get(result); !errors.Is(err, cache.ErrNotFound) { // it has a number
			number = string(stored.Value)
			return err
		}
		last, err := tx.Get(cache.K("invoices", "last"))
		if err != nil && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
		n, err := strconv.Atoi(cmp.Or(string(last.Value), "0"))
		if err != nil {
			return err
		}
		number = strconv.Itoa(n + 1)
		if err := tx.Put(cache.K("invoices", "last"), []byte(number)); err != nil {
			return err
		}
		return tx.Put(result, []byte(number))
	}, cache.WithRequestID(id), cache.Repeated(&repeated))
	if err != nil || !repeated {
		return number, err
	}
	stored, err := c.Get(ctx, result)
	return string(stored.Value), err
}

func ExampleRepeated() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	id := cache.NewRequestID() // kept with the order
	for range 2 {
		fmt.Println(invoice(ctx, c, "4711", id))
	}
	fmt.Println(invoice(ctx, c, "4711", cache.NewRequestID())) // as if the id had been forgotten
	fmt.Println(invoice(ctx, c, "4712", cache.NewRequestID()))
	// Output:
	// 1 <nil>
	// 1 <nil>
	// 1 <nil>
	// 2 <nil>
}
