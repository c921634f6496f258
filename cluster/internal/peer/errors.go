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

// Causes of a CallError. Other packages see them only wrapped.
var (
	errEnded    = errors.New("connection was closed")
	errRetired  = errors.New("connection accepts no more calls")
	errSettings = errors.New("peer did not begin with its settings")
	errPanicked = errors.New("handler panicked")
	errExpired  = errors.New("caller gave up before the request was started")
)

// retryAfter is the delay suggested to a refused caller. It is about the length of a burst of requests.
const retryAfter = 20 * time.Millisecond

// busyOp is the Op of errBusy's errors. It distinguishes this package's limits from a handler's own ErrOverloaded.
const busyOp = "call"

// errBusy returns the error for a request that hit a limit before its handler was called.
func errBusy(why string) error {
	return &base.Error{
		Op: busyOp, Shard: -1, Outcome: base.OutcomeNotApplied, RetryAfter: retryAfter,
		Err: fmt.Errorf("%w: %s", base.ErrOverloaded, why),
	}
}

// RetryWhileBusy calls send, and retries for up to longest while it is refused by a limit on concurrent calls or streams.
func RetryWhileBusy(ctx context.Context, longest time.Duration, send func() error) error {
	for began := time.Now(); ; {
		err := send()
		refusal, ok := errors.AsType[*base.Error](err)
		if !ok || refusal.Op != busyOp || !errors.Is(err, base.ErrOverloaded) || time.Since(began) >= longest {
			return err
		}
		select {
		case <-time.After(backoff.FullJitter(max(retryAfter, time.Since(began)/8))):
		case <-ctx.Done():
			return &base.Error{Outcome: base.OutcomeNotApplied, Err: fmt.Errorf("%w: %v", base.ContextEndedError(ctx), refusal.Err)}
		}
	}
}

// remoteFailure decodes the error in a frame.
func remoteFailure(body []byte) error {
	err, fault := base.DecodeError(body)
	if fault != nil {
		// The error cannot be decoded, so the outcome of the call is unknown.
		return &base.RemoteError{Sentinel: base.ErrIndeterminate, Text: fault.Error()}
	}
	if errors.Is(err, base.ErrClosed) { // the peer is closed, which must not look as if the caller's cache were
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
