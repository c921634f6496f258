package redis

import (
	"fmt"
	"slices"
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

func TestDeadPagesAreEvictedFirst(t *testing.T) {
	if testkit.Simulate(t, TestDeadPagesAreEvictedFirst) {
		return
	}
	s := serve(t, cachetest.Open(t, cache.Options{Eviction: []cache.EvictionRule{{All: true, MaxBytes: 1 << 20}}}), Options{})
	c, elements := s.dial(), slices.Repeat([]string{strings.Repeat("x", 1000)}, 150)
	c.call(append([]string{"MSET"}, numbered(400, "live%d "+elements[0])...)...)
	c.fill("kept", 1000)
	for round := range 40 {
		key := fmt.Sprint("list", max(round, 10)) // first under one key, and then under many
		c.check("RPUSH", c.call(append([]string{"RPUSH", key}, elements...)...), "150")
		time.Sleep(150 * time.Millisecond)
		c.do(fmt.Sprintf([]string{"DEL %s", "PEXPIRE %s 1", "SET %s text PX 20"}[round%3], key))
		time.Sleep(50 * time.Millisecond)
	}
	c.run("DBSIZE => 403")
	c.wantFilled("kept", 1000)
	if pages, err := s.cache.Count(t.Context(), cache.PrimaryPrefix("list")); err != nil || pages > 400 {
		t.Errorf("%d dead pages remain before the first sweep: %v", pages, err)
	}
}
