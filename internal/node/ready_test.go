package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// Who waits for the shards waits as long as the context goes on and the node lives.
func TestUntilServed(t *testing.T) {
	failing := func(n int, then error) func() error {
		return func() error {
			time.Sleep(30 * time.Second)
			if n--; n >= 0 {
				return base.ErrUnavailable
			}
			return then
		}
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		if err := untilServed(ctx, nil, failing(3, nil)); err != nil {
			t.Errorf("served after two minutes: %v", err)
		}
		if err := untilServed(ctx, nil, failing(1, base.ErrClosed)); !errors.Is(err, base.ErrClosed) {
			t.Errorf("closed meanwhile: %v", err)
		}
		if err := untilServed(ctx, nil, failing(100, nil)); !errors.Is(err, base.ErrUnavailable) || ctx.Err() == nil {
			t.Errorf("it gave up with %v, the context with %v", err, ctx.Err())
		}
		ended := make(chan struct{})
		close(ended)
		if err := untilServed(t.Context(), ended, failing(100, nil)); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("a node that has ended: %v", err)
		}
	})
}

// latePolicy does not know for a while which roles and tokens count, as after a start in a cluster.
type latePolicy struct {
	policies
	unknown int // so many times more
}

func (p *latePolicy) Policy() (*access.Policy, error) {
	if p.unknown--; p.unknown >= 0 {
		return nil, base.ErrUnavailable
	}
	return p.policies.Policy()
}

func TestReadyWaitsUntilSessionsAreServed(t *testing.T) {
	n := openTest(t, testConfig(testdisk.NewCrashFS(), storage.Synced))
	late := &latePolicy{policies: n.rules, unknown: 3}
	n.rules = late
	if err := n.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := n.AsPrincipal(t.Context(), access.Principal{Name: "a"}); err != nil || late.unknown >= 0 {
		t.Errorf("ready, and a session gets %v", err)
	}
}

// A loop that repeats Ready while its error is retryable has to end with the node.
func TestReadyEndsWithClose(t *testing.T) {
	if testkit.Simulate(t, TestReadyEndsWithClose) {
		return
	}
	net := newNet(t)
	cfg := memberConfig(t, net, testdisk.NewCrashFS(), "a:1")
	first, second := openTest(t, cfg), openTest(t, memberConfig(t, net, testdisk.NewCrashFS(), "b:1", "a:1"))
	time.Sleep(5 * time.Second) // both get a vote
	if err := errors.Join(first.Close(), second.Close()); err != nil {
		t.Fatal(err)
	}
	n := openTest(t, cfg)
	ended := make(chan error)
	go func() { ended <- n.Ready(t.Context()) }()
	synctest.Wait()
	if err := errors.Join(n.Close(), <-ended); !errors.Is(err, base.ErrClosed) || base.Retryable(err) {
		t.Errorf("it ended with %v", err)
	}
}
