package inflight

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// minBackoff and maxBackoff bound the pause between attempts at a transaction.
const (
	minBackoff = 50 * time.Microsecond
	maxBackoff = 20 * time.Millisecond
)

// Backoff waits before the next attempt: a random time that grows with attempt, so that transactions
// which conflicted do not conflict again. An error means that ctx has ended and nothing was applied.
func Backoff(ctx context.Context, attempt int) error {
	select {
	case <-time.After(backoff.FullJitter(backoff.Delay(minBackoff, maxBackoff, attempt))):
		return nil
	case <-ctx.Done():
		return NotApplied(base.ContextEndedError(ctx))
	}
}
