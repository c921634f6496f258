package memory

import (
	"errors"
	"fmt"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Half of the nodes have no replica of the keys.
func TestChunksAreSmallOnEveryNode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestChunksAreSmallOnEveryNode) {
		return
	}
	nodes, ctx := cachetest.NewNetwork(t).Cluster(6), LimitChunks(t.Context())
	var keys []cache.Key
	for i := range 12 {
		keys = append(keys, cache.K("large", fmt.Sprint(i)))
		if _, err := nodes[0].Put(ctx, keys[i], make([]byte, maxChunkBytes/5)); err != nil {
			t.Fatal(err)
		}
	}
	check := func(multiGet func([]cache.Key) ([]cache.Item, error)) error {
		if _, err := multiGet(keys); !errors.Is(err, cache.ErrTooLarge) {
			return fmt.Errorf("all keys at once: %v", err)
		}
		read := 0
		for items, err := range Chunks(keys, multiGet) {
			if err != nil {
				return err
			}
			for _, item := range items {
				read += len(item.Value)
			}
		}
		if want := maxChunkBytes / 5 * len(keys); read != want {
			return fmt.Errorf("read %d bytes of %d", read, want)
		}
		return nil
	}
	for i, c := range nodes {
		direct := check(func(some []cache.Key) ([]cache.Item, error) { return c.MultiGet(ctx, some) })
		inView := c.View(ctx, func(tx *cache.Tx) error { return check(tx.MultiGet) })
		if direct != nil || inView != nil {
			t.Errorf("node %d: %v; in a view: %v", i, direct, inView)
		}
	}
}
