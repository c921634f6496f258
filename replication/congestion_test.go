package replication

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// A follower has two barrier requests in flight to a leader that responds as fast as it can, and one to a congested leader.
func TestBarriersUnderCongestion(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBarriersUnderCongestion) {
		return
	}
	g := newIdleGroup(t)
	var requests atomic.Int64
	var remote *testRemote
	for _, n := range g.nodes {
		if n.host == g.follower {
			remote = n.remote
		}
	}
	count := func(q *transport.Request) {
		if q.Kind == transport.ReadIndex {
			requests.Add(1)
		}
	}
	remote.asking.Store(&count)
	inFlight := func(oneWay time.Duration) float64 {
		delay := passFn(func(context.Context, string, string) error { time.Sleep(oneWay - netLatency); return nil })
		remote.passing.Store(&delay)
		requests.Store(0)
		const trips = 50
		var all sync.WaitGroup
		for range 5 * trips {
			all.Go(func() {
				if _, err := g.follower.Get(g.ctx, 0, g.key, base.ReadOptions{}); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(2 * oneWay / 5)
		}
		all.Wait()
		return float64(requests.Load()) / trips
	}
	for _, c := range []struct {
		oneWay time.Duration
		want   float64
	}{{netLatency, 2}, {10 * netLatency, 1}, {netLatency, 2}} {
		if got := inFlight(c.oneWay); got < c.want-0.5 || got > c.want+0.25 {
			t.Errorf("%.2f requests in flight with a latency of %v, want about %v", got, c.oneWay, c.want)
		}
	}
}
