package api_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// staleReads are the ways to learn from a stale read whether a key exists.
func staleReads(ctx context.Context, c *cache.Cache) map[string]func(cache.Key) (bool, error) {
	stale := cache.Stale(time.Hour)
	return map[string]func(cache.Key) (bool, error){
		"Get": func(key cache.Key) (bool, error) {
			item, err := c.Get(ctx, key, stale)
			if errors.Is(err, cache.ErrNotFound) {
				return false, nil
			}
			return item.Exists(), err
		},
		"MultiGet": func(key cache.Key) (bool, error) {
			items, err := c.MultiGet(ctx, []cache.Key{key}, stale)
			return err == nil && items[0].Exists(), err
		},
		"RangeScan": func(key cache.Key) (bool, error) {
			for _, err := range c.RangeScan(ctx, cache.Primary(key.Primary), stale) {
				return true, err
			}
			return false, nil
		},
		"Count": func(key cache.Key) (bool, error) {
			n, err := c.Count(ctx, cache.PrimaryPrefix(key.Primary), stale)
			return n > 0, err
		},
	}
}

// On five nodes with several groups, a node leads some keys, follows others, and has no replica of the rest.
func TestStaleReadsSeeTheWritesOfTheirNode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStaleReadsSeeTheWritesOfTheirNode) {
		return
	}
	ctx, net := testkit.Context(t), cachetest.NewNetwork(t)
	nodes := []*cache.Cache{net.Open(t.TempDir())}
	for range 4 {
		nodes = append(nodes, net.Open(t.TempDir(), cachetest.AddrOf(t, nodes[0])))
	}
	testkit.Eventually(t, 5*time.Minute, "three groups", func() bool { return nodes[0].Admin().Regroup(ctx, 3) == nil })
	time.Sleep(30 * time.Second) // for the replicas to move
	missed := map[string]int{}
	for i := range 4 * len(nodes) {
		c, key := nodes[i%len(nodes)], pageKey(i)
		for name, exists := range staleReads(ctx, c) {
			after := func(write string, err error, want bool) {
				noError(t, err)
				got, err := exists(key)
				noError(t, err)
				if got != want {
					missed[name+" after "+write]++
				}
				time.Sleep(110 * time.Millisecond) // until commit notices are delayed again
			}
			after("Put", second(c.Put(ctx, key, nil)), true)
			after("Delete", second(c.Delete(ctx, key)), false)
			batch := []cache.Op{cache.PutOp(cache.K(fmt.Sprint("other", i), ""), nil), cache.PutOp(key, nil)}
			after("MultiPut", second(c.MultiPut(ctx, batch)), true)
			after("DeleteRange", c.DeleteRange(ctx, cache.PrimaryPrefix(key.Primary)), false)
		}
	}
	if len(missed) > 0 {
		t.Errorf("stale reads missed writes of their own node: %v", missed)
	}
}

func TestStaleReadsSurviveAPartitionRightAfterAWrite(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestStaleReadsSurviveAPartitionRightAfterAWrite) {
		return
	}
	net := cachetest.NewNetwork(t)
	if net.Memory == nil {
		t.Skip("partitions need simulated time")
	}
	a, b, c := net.Three()
	for i, c := range []*cache.Cache{a, b, c} {
		addr := cachetest.AddrOf(t, c)
		time.Sleep(10 * time.Second)
		noError(t, second(c.Count(t.Context(), cache.All()))) // so that the age of the replica is known
		time.Sleep(time.Second)
		noError(t, second(c.Put(t.Context(), pageKey(i), nil)))
		net.Memory.Isolate(addr)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		for name, exists := range staleReads(ctx, c) {
			if _, err := exists(pageKey(i)); err != nil {
				t.Errorf("%s on node %d: %v", name, i, err)
			}
		}
		cancel()
		net.Memory.Heal()
	}
}
