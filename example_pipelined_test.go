package cache_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache"
)

func ExamplePipelined() {
	c, ctx := inMemory(), context.Background()
	defer c.Close()
	passengers, flight := cache.NewTable(c, cache.JSON[[]int]()), cache.K("flight/7", "passengers")
	errSoldOut := errors.New("sold out")

	var declined atomic.Int32
	var customers sync.WaitGroup
	for customer := range 100 {
		customers.Go(func() {
			_, err := passengers.Update(ctx, flight, func(e *cache.Entry[[]int]) error {
				if len(e.Value) == 80 {
					return errSoldOut
				}
				e.Value = append(e.Value, customer)
				return nil
			}, cache.Pipelined())
			if errors.Is(err, errSoldOut) {
				declined.Add(1)
			}
		})
	}
	customers.Wait()
	fmt.Println(len(must(passengers.Get(ctx, flight)).Value), "booked,", declined.Load(), "declined")
	// Output: 80 booked, 20 declined
}
