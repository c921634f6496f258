package cluster

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// The intervals and timeouts of this package, from short to long.
const (
	// briefTimeout bounds a request to a node without replicas that has been silent recently. Most such nodes have exited.
	briefTimeout = 100 * time.Millisecond
	// tick is how often a node polls for work, such as a newer catalog, replicas to start, or the progress of other nodes.
	// Most changes wake it sooner.
	tick = 500 * time.Millisecond
	// rpcTimeout bounds one request to another node. It allows for the two seconds that a node may need to find out that one of
	// its replicas has lost the leadership.
	rpcTimeout = 3 * time.Second
	// attemptTimeout bounds an attempt that takes several requests and is repeated, such as a
	// step of the reconciler, and how long a start or a close waits for other nodes.
	attemptTimeout = 5 * time.Second
	// stableTime is how long a node must have been down, up or removed before other nodes act on that.
	stableTime = 10 * time.Second
	// noticeTimeout is the time within which gossip suspects a node that has stopped.
	noticeTimeout = 5 * time.Second
	// giveUpTimeout bounds an operation whose context has no deadline.
	giveUpTimeout = 30 * time.Second
)

// poll waits for one tick. It fails if ctx is done or the node is closed.
func (c *Cluster) poll(ctx context.Context) error { return c.sleep(ctx, tick) }

// sleep waits for d. It fails if ctx is done or the node is closed.
func (c *Cluster) sleep(ctx context.Context, d time.Duration) error { return c.wait(ctx, d, nil, nil) }

// wait is like sleep, but returns early when it can receive from changed or wake. Either channel may be nil.
func (c *Cluster) wait(ctx context.Context, d time.Duration, changed, wake <-chan struct{}) error {
	select {
	case <-time.After(d):
	case <-changed:
	case <-wake:
	case <-c.stopped:
		return base.ErrClosed
	case <-ctx.Done():
		return base.ContextEndedError(ctx)
	}
	return nil
}
