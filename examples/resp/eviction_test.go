package resp

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestHashLargerThanABatchIsEvictedWhole(t *testing.T) {
	if testkit.Simulate(t, TestHashLargerThanABatchIsEvictedWhole) {
		return
	}
	store := cachetest.Open(t, cache.Options{
		Limits: cache.LimitOptions{MaxBatchOps: 20}, Eviction: []cache.EvictionRule{{All: true, MaxBytes: 80_000}},
	})
	c, value := serve(t, store, Options{}).dial(), strings.Repeat("x", 1000)
	wantFields := func(want int64) {
		t.Helper()
		time.Sleep(5 * time.Second)
		if n, err := store.Count(t.Context(), cache.Primary("blocked")); err != nil || n != want {
			t.Fatalf("the hash has %d fields, want %d: %v", n, want, err)
		}
	}
	for i := range 60 {
		c.call("HSET", "blocked", fmt.Sprint(i), value)
	}
	wantFields(60)
	for i := range 30 {
		c.call("SET", fmt.Sprint("page", i), value)
	}
	wantFields(0)
}
