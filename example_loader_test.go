package cache_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/distributedcache/cache"
)

func ExampleLoader_Stats() {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	reports := cache.NewLoader(c, func(context.Context, cache.Key) ([]byte, error) {
		return make([]byte, 2*cache.DefaultMaxValueBytes), nil
	}, cache.LoaderOptions{})

	report, err := reports.Get(context.Background(), cache.K("report", "annual"))
	fmt.Println(len(report), err)
	stats := reports.Stats()
	fmt.Println(stats.Uncached, errors.Is(stats.LastCacheError, cache.ErrTooLarge))
	// Output:
	// 2097152 <nil>
	// 1 true
}
