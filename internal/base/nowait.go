package base

import (
	"context"
	"fmt"
)

type noWaitKey struct{}

// ErrWouldWait is the error of a write that was refused because of WithoutWaiting. Nothing was applied.
var ErrWouldWait = fmt.Errorf("%w: the batch would have to wait for one of its keys; write them separately", ErrConflict)

// WithoutWaiting returns a context that makes a batch fail with ErrWouldWait instead of waiting for something that concerns only some
// of its keys: a transaction's lock or claim on a hot key, an eviction, or a second Raft group. A server uses it to combine the writes of
// clients that must not delay each other.
func WithoutWaiting(ctx context.Context) context.Context {
	return context.WithValue(ctx, noWaitKey{}, true)
}

// MayWait reports whether a batch may wait, that is, whether ctx does not come from WithoutWaiting.
func MayWait(ctx context.Context) bool { return ctx.Value(noWaitKey{}) == nil }
