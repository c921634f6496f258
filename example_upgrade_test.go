package cache_test

import (
	"context"
	"fmt"
	"log"

	"github.com/distributedcache/cache"
)

func ExampleAdmin_UpgradeStatus() {
	c, err := cache.Open(cache.Options{HoldFormat: true})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	status, err := c.Admin().UpgradeStatus(context.Background())
	fmt.Println(status.Finalized, status.RollbackTo, err)
	// Output: false 0.2.0 <nil>
}

func ExampleAdmin_FinalizeUpgrade() {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	// Call this once all nodes are upgraded and you no longer need to roll back.
	err = c.Admin().FinalizeUpgrade(context.Background())
	fmt.Println(c.UpgradeFinalized(), err)
	// Output: true <nil>
}
