package api_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestCanStopWaitsForASlowRestartCheck(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCanStopWaitsForASlowRestartCheck) {
		return
	}
	var takes atomic.Int64
	var fails atomic.Bool
	nodes := cachetest.NewNetwork(t).Cluster(3, func(o *cache.Options) {
		o.Observe.CheckRestart = func(ctx context.Context) error {
			if !backoff.Sleep(ctx, time.Duration(takes.Load())) || fails.Load() {
				return errors.New("the key is gone")
			}
			return nil
		}
	})
	node := cachetest.InfoOf(t, nodes[1]).ID
	canStop := func(timeout time.Duration) cache.StopCheck {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return must(nodes[0].Admin().CanStop(ctx, node))
	}
	for _, slow := range []time.Duration{2 * time.Second, 25 * time.Second} {
		takes.Store(int64(slow))
		time.Sleep(15 * time.Second)
		if got := canStop(30 * time.Second); !got.OK {
			t.Errorf("with a check of %v: %+v", slow, got)
		}
	}

	time.Sleep(2 * time.Second)
	if got := canStop(5 * time.Second); got.OK || !got.CannotRestart || !got.RestartUnknown {
		t.Errorf("a caller with little time: %+v", got)
	}
	time.Sleep(time.Minute)
	if got := canStop(5 * time.Second); !got.OK {
		t.Errorf("its next attempt: %+v", got)
	}

	fails.Store(true)
	time.Sleep(2 * time.Second)
	if got := canStop(30 * time.Second); got.RestartUnknown || !got.CannotRestart || !strings.Contains(got.Reason, "the key is gone") {
		t.Errorf("a result that was fetched is reused: %+v", got)
	}
}
