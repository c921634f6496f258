package base

import (
	"context"
	"errors"
	"fmt"
)

// Ended returns the error for a context that has ended. It matches context.Canceled or context.DeadlineExceeded, and wraps the
// context's cause. If the cause is an error of the cache, only its text is included: it describes another call, such as a sibling in an
// errgroup, and must not be mistaken for the outcome of this call.
func Ended(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case cause == err: //nolint:errorlint // tests for identity: the context has no separate cause
		return err
	case CodeOf(cause) != CodeNone:
		return fmt.Errorf("%w: %v", err, cause)
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// ContextEndedError returns the error of a call that had no effect and whose context has ended. It wraps ErrUnavailable.
func ContextEndedError(ctx context.Context) error {
	return fmt.Errorf("%w: %w", ErrUnavailable, Ended(ctx))
}

// WithContextError makes e also match the error of ctx, if ctx has ended and e is ErrUnavailable or ErrIndeterminate. It modifies and returns e.
// A call that retries may report only the failure of its last attempt, but callers use errors.Is to distinguish their own deadline from
// a fault.
func WithContextError(ctx context.Context, e *Error) *Error {
	if ended := ctx.Err(); ended != nil && !errors.Is(e.Err, ended) && (errors.Is(e.Err, ErrUnavailable) || errors.Is(e.Err, ErrIndeterminate)) {
		e.Err = fmt.Errorf("%w (%w)", e.Err, Ended(ctx))
	}
	return e
}
