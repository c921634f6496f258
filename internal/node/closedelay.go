package node

import (
	"context"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// maxCloseDelay is how long Close keeps serving, so that locks and loaders can release their leases.
const maxCloseDelay = 2 * time.Second

// closeDelays tracks the tasks that have a last write to make when the node closes. The zero value has none.
type closeDelays struct {
	mu      sync.Mutex // no other lock is taken while it is held
	closing bool
	tasks   map[chan struct{}]context.CancelCauseFunc // keyed by a channel that is closed when the task ends
}

// DelayClose returns a context that is canceled with the cause ErrClosed when Close begins. The node keeps serving until
// done is called, for at most maxCloseDelay. done must be called exactly once.
func (n *Node) DelayClose(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	d, ended := &n.life.delays, make(chan struct{})
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closing {
		cancel(base.ErrClosed)
		return ctx, func() {}
	}
	if d.tasks == nil {
		d.tasks = make(map[chan struct{}]context.CancelCauseFunc)
	}
	d.tasks[ended] = cancel
	return ctx, func() {
		cancel(nil)
		close(ended)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.tasks, ended)
	}
}

// finish cancels the tasks and waits for them.
func (d *closeDelays) finish() {
	d.mu.Lock()
	tasks := d.tasks
	d.tasks, d.closing = nil, true
	d.mu.Unlock()
	for _, cancel := range tasks {
		cancel(base.ErrClosed)
	}
	timeout := time.After(maxCloseDelay)
	for ended := range tasks {
		select {
		case <-ended:
		case <-timeout:
			return
		}
	}
}
