package cache_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/distributedcache/cache"
)

func ExampleAdmin_SetLeaderZones() {
	dir, err := os.MkdirTemp("", "zones")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	c, err := cache.Open(cache.Options{Dir: dir, Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Zone: "east"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx := context.Background()
	if err := c.Admin().SetLeaderZones(ctx, []string{"east"}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.Admin().LeaderZones(ctx))
	// Output: [east] <nil>
}
