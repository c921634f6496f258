package node

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// refusalEvery is the least time between two refusals, on average, for both to be answered
	// at once. More come only from callers who do not heed RetryAfter, or from so many that
	// refusing them takes a good part of what a node of a cluster can do.
	refusalEvery = 200 * time.Microsecond
	// refusalBurst is how many may come together.
	refusalBurst = 250
	// minRetryAfter is the advice of a refusal that was held back for as long as it advised.
	minRetryAfter = time.Millisecond
)

// pushback holds back the refusals of an overloaded node when they come too fast. Callers who
// try again at once would otherwise take all processors from the writes that were let in, and
// from the program around the cache. The zero value is ready.
type pushback struct {
	due atomic.Int64 // the turn of the next refusal, in nanoseconds since 1970
}

// holdBack returns the error of a write once its caller may have it: see pushback.
func (n *Node) holdBack(ctx context.Context, err error) error {
	if e, ok := err.(*base.Error); ok { //nolint:errorlint // as fail makes it
		n.refusals.hold(ctx, n.life.Tripped(), base.WithEnd(ctx, e))
	}
	return err
}

// hold returns when a caller may have its refusal: at once, or when it is its turn, at the
// latest when it was told to come back. Then the refusal says how long it is from now.
func (p *pushback) hold(ctx context.Context, closed <-chan struct{}, refusal *base.Error) {
	if refusal.RetryAfter <= 0 || !errors.Is(refusal, base.ErrOverloaded) {
		return
	}
	wait := min(p.book(time.Now()), refusal.RetryAfter)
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

// book takes the next turn and returns how far off it is.
func (p *pushback) book(now time.Time) time.Duration {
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
