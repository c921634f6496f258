package node

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// refusalEvery is the minimum average interval between overload errors that are returned without delay. A higher rate comes only
	// from callers that ignore RetryAfter, or from so many callers that rejecting them takes much of a cluster node's capacity.
	refusalEvery = 200 * time.Microsecond
	// refusalBurst is how many overload errors may be returned at once before the rate limit applies.
	refusalBurst = 250
	// minRetryAfter is the RetryAfter of an error that has already been delayed for its whole original RetryAfter.
	minRetryAfter = time.Millisecond
)

// pushback limits the rate at which an overloaded node returns ErrOverloaded, by delaying the errors. Callers that retry immediately
// would otherwise take all CPU time from the admitted writes and from the application. The zero value is ready to use.
type pushback struct {
	due atomic.Int64 // the time slot of the next error, in Unix nanoseconds
}

// holdBack returns the error of a write, after delaying it if it is an overload error. See pushback.
func (n *Node) holdBack(ctx context.Context, err error) error {
	if e, ok := err.(*base.Error); ok { //nolint:errorlint // fail returns it unwrapped
		n.refusals.hold(ctx, n.life.Tripped(), base.WithContextError(ctx, e))
	}
	return err
}

// hold delays an overload error until its time slot, but for no longer than its RetryAfter. It then subtracts the delay from
// RetryAfter. For any other error it returns at once.
func (p *pushback) hold(ctx context.Context, closed <-chan struct{}, refusal *base.Error) {
	if refusal.RetryAfter <= 0 || !errors.Is(refusal, base.ErrOverloaded) {
		return
	}
	wait := min(p.reserveSlot(time.Now()), refusal.RetryAfter)
	if wait <= 0 {
		return
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-closed:
	}
	refusal.RetryAfter = max(refusal.RetryAfter-wait, minRetryAfter)
}

// reserveSlot reserves the next time slot, and returns how long after now that slot begins.
func (p *pushback) reserveSlot(now time.Time) time.Duration {
	earliest := now.Add(-refusalBurst * refusalEvery).UnixNano()
	latest := now.Add(time.Second).UnixNano() // the longest wait
	for {
		due := p.due.Load()
		turn := min(max(due, earliest), latest)
		if p.due.CompareAndSwap(due, turn+int64(refusalEvery)) {
			return time.Duration(turn - now.UnixNano())
		}
	}
}
