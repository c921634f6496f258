// Package backoff computes the delays between retries, with exponential growth up to a limit and jitter, and waits for them.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Delay returns the delay before retry n, counted from 0: first, doubled n times, but at most limit.
// It does not overflow, however large n is.
func Delay(first, limit time.Duration, n int) time.Duration {
	n = max(n, 0)
	if first > limit>>n {
		return limit
	}
	return first << n
}

// EqualJitter returns a random duration in [d/2, d), so that peers do not retry at the same moment.
func EqualJitter(d time.Duration) time.Duration { return d/2 + FullJitter(d-d/2) }

// FullJitter returns a random duration in [0, d). It spreads out callers that conflict with each other.
func FullJitter(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return rand.N(d)
}

// Sleep waits for d or until ctx ends, and reports whether ctx is still live.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepOrWake(ctx, d, nil) }

// SleepOrWake is like Sleep, but also returns when it can receive from wake.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
