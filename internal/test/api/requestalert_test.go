package api_test

import (
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestAlertForDroppedRequestIDs(t *testing.T) {
	if testkit.Simulate(t, TestAlertForDroppedRequestIDs) {
		return
	}
	for limits, want := range map[cache.RequestOptions]bool{
		{Retention: 24 * time.Hour, MaxPerShard: 5}: true,
		{Retention: 24 * time.Hour, MaxPerShard: 8}: false,
		{Retention: time.Second, MaxPerShard: 5}:    false,
		{MaxPerShard: 5}:                            true,
		{}:                                          false,
	} {
		c := cachetest.Open(t, cache.Options{Shards: 1, Requests: limits})
		firing := func() bool {
			return slices.ContainsFunc(must(c.Admin().Alerts(t.Context())), func(a cache.Alert) bool { return a.Name == "request_ids_dropped" })
		}
		for range 8 {
			must(c.Put(t.Context(), cache.K("a", ""), nil, cache.WithRequestID(cache.NewRequestID())))
		}
		time.Sleep(4 * time.Minute)
		if firing() != want {
			t.Errorf("%+v: the alert fires: %t", limits, !want)
		}
		if want {
			time.Sleep(10 * time.Minute)
		}
		if firing() {
			t.Errorf("%+v: the alert outlasts the drops", limits)
		}
		check(c.Close())
	}
}
