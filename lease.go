package cache

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/node"
)

const (
	// leasePoll is how often a waiter reads a lease if it cannot watch it.
	leasePoll = 100 * time.Millisecond
	// leaseCleanup bounds a write that ends a lease after the caller's context has ended.
	leaseCleanup = 2 * time.Second
)

// awaitChange waits until a lease that another process holds may have changed, or until longest has passed.
func awaitChange(ctx context.Context, w Watcher, lease Item, longest time.Duration) {
	// The watch can report an expiry seconds late, so also wake up at the expiry time. Clamping that wait tolerates clock skew.
	ctx, cancel := context.WithTimeout(ctx, min(max(time.Until(lease.ExpiresAt), leasePoll), longest))
	defer cancel()
	held := false
	for e, err := range w.Watch(ctx, OneKey(lease.Key), Snapshot(), KeysOnly()) {
		if err != nil { // watches may be disabled; the caller's next read reports any other cause
			break
		}
		if held = e.Kind == EventCurrent && held || e.Kind == EventPut && e.Item.Version == lease.Version; !held {
			return
		}
	}
	backoff.Sleep(ctx, leasePoll)
}

// nodeOf returns the node behind s, or nil if s is another implementation.
func nodeOf(s Store) *node.Node {
	switch s := s.(type) {
	case *Cache:
		return s.node
	case *Session:
		return s.node
	}
	return nil
}

// doneOf returns the channel of [Cache.Done] for the cache behind s, or nil if s is another implementation.
func doneOf(s Store) <-chan struct{} {
	if n := nodeOf(s); n != nil {
		return n.Done()
	}
	return nil
}

// delayClose returns a context that ends when the cache behind s begins to close. Close then waits briefly for done,
// so that the caller can end its lease. It has no effect on other implementations.
func delayClose(ctx context.Context, s Store) (_ context.Context, done func()) {
	if n := nodeOf(s); n != nil {
		return n.DelayClose(ctx)
	}
	return ctx, func() {}
}

// isClosing reports whether a context from delayClose was ended by Close.
func isClosing(ctx context.Context) bool { return errors.Is(context.Cause(ctx), base.ErrClosed) }

// cleanupContext returns the context for a write that ends a lease, whether or not ctx has ended.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), leaseCleanup)
}

// discard removes a lease even if ctx has ended, and reports whether it did. Otherwise the lease expires.
func discard(ctx context.Context, s Store, lease Key, opts ...WriteOption) bool {
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	_, err := s.Delete(ctx, lease, opts...)
	return err == nil
}

// outlast returns a context that ends leaseCleanup after ctx has ended.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		backoff.Sleep(longer, leaseCleanup)
		cancel()
	})
	return longer, func() {
		stop()
		cancel()
	}
}
