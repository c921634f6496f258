package api_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func putPages(t *testing.T, c *cache.Cache, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		noError(t, second(c.Put(t.Context(), pageKey(i), make([]byte, pageValueBytes))))
		time.Sleep(time.Millisecond)
	}
}

func putHash(t *testing.T, c *cache.Cache, primary string, fields, valueBytes int) {
	t.Helper()
	ops := make([]cache.Op, fields)
	for i := range ops {
		ops[i] = cache.PutOp(cache.K(primary, fmt.Sprint(i)), make([]byte, valueBytes))
	}
	for batch := range slices.Chunk(ops, 1000) {
		noError(t, second(c.MultiPut(t.Context(), batch)))
	}
}

// checkEvictedWhole writes a hash, keeps it by reading one field, and then lets newer keys push it out.
func checkEvictedWhole(t *testing.T, c *cache.Cache, fields, bound int) {
	const hash = "page:hash"
	putHash(t, c, hash, fields, 0)
	for i := range 20 {
		if i < 10 {
			noError(t, second(c.Get(t.Context(), cache.K(hash, "7"))))
		}
		putHash(t, c, pageKey(i).Primary, 1, bound/8)
		time.Sleep(time.Second)
		n, err := c.Count(t.Context(), cache.Primary(hash))
		if err != nil || n != 0 && (n != int64(fields) || i == 19) {
			t.Fatalf("%d of %d fields are left after %d pages: %v", n, fields, i+1, err)
		}
	}
}

func TestEvictionTakesAPrimaryOfAnySizeWhole(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionTakesAPrimaryOfAnySizeWhole) {
		return
	}
	const fields, bound = 70_000, 2 << 20 // more than one command can list
	c := cachetest.Open(t, cache.Options{Eviction: pageRule(bound), Labels: map[string]string{cache.EvictWholeLabel: "true"}})
	checkEvictedWhole(t, c, fields, bound)
}

func TestEvictionFollowsTheLabelOfAnotherNode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionFollowsTheLabelOfAnotherNode) {
		return
	}
	const fields, bound = 3000, 80 << 10
	a, _, c := cachetest.NewNetwork(t).Three()
	noError(t, c.SetLabel(cache.EvictWholeLabel, "true"))
	time.Sleep(10 * time.Second)
	noError(t, a.Admin().SetEviction(t.Context(), pageRule(bound)))
	checkEvictedWhole(t, a, fields, bound)
}

func TestEvictionOfALargePrimaryKeepsTheOthers(t *testing.T) {
	const room, bound = 100, 100 * pageBytes
	for _, percent := range []int{95, 101, 500} {
		t.Run(fmt.Sprint(percent, " percent of the bound"), testkit.Bubble(func(t *testing.T) {
			opts := cache.Options{Dir: t.TempDir()}
			c := cachetest.Open(t, opts)
			putPages(t, c, 0, room*7/10)
			putHash(t, c, "page:large", 2, bound*percent/200)
			putPages(t, c, room*7/10, room*85/100)
			noError(t, c.Close())
			opts.Eviction = pageRule(bound)
			if left := wantSettled(t, cachetest.Open(t, opts), cache.All(), bound); len(left) != room*85/100 {
				t.Errorf("%d primaries are left, want all the small ones", len(left))
			}
		}))
	}
}

// The batch is large, so that a scan which its first writes start would run before it is visible.
func TestEvictionSeesTheLastBatchBeforeAPause(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionSeesTheLastBatchBeforeAPause) {
		return
	}
	const room = 3000
	c := cachetest.Open(t, cache.Options{Shards: 1, Limits: cache.LimitOptions{MaxBatchOps: 3 * room}, Eviction: pageRule(room * pageBytes)})
	for round := range 3 {
		ops := make([]cache.Op, 3*room)
		for i := range ops {
			ops[i] = cache.PutOp(pageKey(round*len(ops)+i), make([]byte, pageValueBytes))
		}
		noError(t, second(c.MultiPut(t.Context(), ops)))
		wantSettled(t, c, cache.All(), room*pageBytes)
	}
}

func TestEvictionBoundHoldsWhileLargePrimariesAreInUse(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEvictionBoundHoldsWhileLargePrimariesAreInUse) {
		return
	}
	const hashes, bound = 3, 100 << 10
	a, b, _ := cachetest.NewNetwork(t).Three()
	noError(t, a.SetLabel(cache.EvictWholeLabel, "true"))
	testkit.Eventually(t, 5*time.Minute, "three groups", func() bool { return a.Admin().Regroup(t.Context(), 3) == nil })
	ctx, stop := context.WithCancel(t.Context())
	var users sync.WaitGroup
	defer users.Wait()
	defer stop()
	for i := range hashes {
		putHash(t, a, pageKey(i).Primary, 10, bound*45/1000)
		users.Go(func() {
			for ctx.Err() == nil {
				_, _ = b.Put(ctx, pageKey(i), nil) // only the use matters
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	noError(t, a.Admin().SetEviction(ctx, pageRule(bound)))
	time.Sleep(15 * time.Second)
	if bytes, _ := storedIn(t, a, cache.All()); bytes > bound {
		t.Errorf("%d bytes are left, want at most %d", bytes, bound)
	}
}
