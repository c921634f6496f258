package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/mux"
)

// CallError says that a peer did not answer. It matches base.ErrUnavailable
// and its cause. Sent tells whether the request may have been executed there:
// if it is false, it has not been and will not be.
type CallError struct {
	Addr string
	Sent bool
	Err  error
}

// Error implements error.
func (e *CallError) Error() string {
	what := "not sent"
	if e.Sent {
		what = "not answered"
	}
	_, addr := mux.SplitTarget(e.Addr)
	return fmt.Sprintf("peer %s: request %s: %v", addr, what, e.Err)
}

// Unwrap returns an error that matches base.ErrUnavailable and the cause.
func (e *CallError) Unwrap() error { return base.OfKind(base.ErrUnavailable, e.Err) }

// Causes of a CallError. They do not leave the package but in one.
var (
	errEnded    = errors.New("connection was closed")
	errRetired  = errors.New("connection accepts no more calls")
	errSettings = errors.New("peer did not begin with its settings")
	errPanicked = errors.New("handler panicked")
	errExpired  = errors.New("caller gave up before the request was started")
)

// retryAfter is the advice to a refused caller: about as long as a burst takes.
const retryAfter = 20 * time.Millisecond

// busyOp tells the limits of this package from an ErrOverloaded of a handler.
const busyOp = "call"

// errBusy refuses a request that has met a limit before its handler was called.
func errBusy(why string) error {
	return &base.Error{
		Op: busyOp, Shard: -1, Outcome: base.OutcomeNotApplied, RetryAfter: retryAfter,
		Err: fmt.Errorf("%w: %s", base.ErrOverloaded, why),
	}
}

// WhenFree calls send until no limit on concurrent calls or streams refuses it, for at most longest.
func WhenFree(ctx context.Context, longest time.Duration, send func() error) error {
	for began := time.Now(); ; {
		err := send()
		refusal, ok := errors.AsType[*base.Error](err)
		if !ok || refusal.Op != busyOp || !errors.Is(err, base.ErrOverloaded) || time.Since(began) >= longest {
			return err
		}
		select {
		case <-time.After(backoff.FullJitter(max(retryAfter, time.Since(began)/8))):
		case <-ctx.Done():
			return &base.Error{Outcome: base.OutcomeNotApplied, Err: fmt.Errorf("%w: %v", base.GivenUp(ctx), refusal.Err)}
		}
	}
}

// remoteFailure decodes the error in a frame.
func remoteFailure(body []byte) error {
	err, fault := base.DecodeError(body)
	if fault != nil {
		// The call failed, but it may have been applied.
		return &base.RemoteError{Sentinel: base.ErrIndeterminate, Text: fault.Error()}
	}
	if errors.Is(err, base.ErrClosed) { // the peer, not the cache of the caller
		return base.OfKind(base.ErrUnavailable, err)
	}
	return err
}

// MayBeApplied reports whether a request that ended with this error may have been applied.
func MayBeApplied(err error) bool {
	if call, ok := errors.AsType[*CallError](err); ok {
		return call.Sent
	}
	if e, ok := errors.AsType[*base.Error](err); ok {
		return e.Outcome != base.OutcomeNotApplied
	}
	return errors.Is(err, base.ErrIndeterminate) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
