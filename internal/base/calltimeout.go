package base

import (
	"context"
	"fmt"
	"time"
)

// CallTimeout limits each single wait of a call whose context has no deadline. 0 means no limit.
type CallTimeout time.Duration

// Wait is a reusable timer that enforces a CallTimeout on the consecutive waits of a call. The zero value is ready for use. The timer
// is created at the first wait, so a call that never waits pays nothing for it.
type Wait struct {
	timer   *time.Timer
	running bool
}

// Begin starts a wait, and returns a channel that fires after limit. The channel is nil if limit is 0, or if ctx has its own
// deadline. The caller must call End after the wait.
func (w *Wait) Begin(ctx context.Context, limit CallTimeout) <-chan time.Time {
	if limit == 0 {
		return nil
	}
	if _, bounded := ctx.Deadline(); bounded {
		return nil
	}
	w.running = true
	if w.timer == nil {
		w.timer = time.NewTimer(time.Duration(limit))
	} else {
		w.timer.Reset(time.Duration(limit))
	}
	return w.timer.C
}

// End stops the timer that Begin started, if any.
func (w *Wait) End() {
	if w.running {
		w.timer.Stop()
		w.running = false
	}
}

// Ended returns the error for a wait that was cut short: the context's error if ctx has ended, and otherwise an error that blames
// the call timeout and matches context.DeadlineExceeded.
func (t CallTimeout) Ended(ctx context.Context) error {
	if ctx.Err() != nil {
		return Ended(ctx)
	}
	return fmt.Errorf("%w: %w", context.DeadlineExceeded, callTimeoutError(t))
}

// callTimeoutError explains a deadline that the caller did not set. Most deadlines are never reached, so its text is built on demand.
type callTimeoutError CallTimeout

func (e callTimeoutError) Error() string {
	return fmt.Sprintf("the context has no deadline, so Limits.CallTimeout (%v) applied", time.Duration(e))
}

// Over reports whether a wait that began at since has exceeded the timeout. It is false if ctx has its own deadline.
func (t CallTimeout) Over(ctx context.Context, since time.Time) bool {
	_, bounded := ctx.Deadline()
	return !bounded && t != 0 && time.Since(since) >= time.Duration(t)
}

// Bound returns ctx with the timeout applied. It returns ctx unchanged if ctx has a deadline or the timeout is 0.
func (t CallTimeout) Bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, bounded := ctx.Deadline(); bounded || t == 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, time.Duration(t), callTimeoutError(t))
}
