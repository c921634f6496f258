package base

import (
	"context"
	"errors"
	"fmt"
)

// Ended returns why a context has ended: an error that matches context.Canceled or
// context.DeadlineExceeded, and the cause that it was ended with. A cause that is an
// error of the cache is text only: it speaks of another call, such as one beside this one
// in an errgroup, and must not be taken for what became of this one.
func Ended(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case cause == err: //nolint:errorlint // the very same
		return err
	case CodeOf(cause) != CodeNone:
		return fmt.Errorf("%w: %v", err, cause)
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// GivenUp is the error of a call that had no effect and whose context has ended.
func GivenUp(ctx context.Context) error { return fmt.Errorf("%w: %w", ErrUnavailable, Ended(ctx)) }

// WithEnd has the error of a call that has waited in vain match the error of its context too, if that has ended, and returns e. A call
// that retries may name the failure of its last attempt, and callers tell their own deadline from a fault by errors.Is.
func WithEnd(ctx context.Context, e *Error) *Error {
	if ended := ctx.Err(); ended != nil && !errors.Is(e.Err, ended) && (errors.Is(e.Err, ErrUnavailable) || errors.Is(e.Err, ErrIndeterminate)) {
		e.Err = fmt.Errorf("%w (%w)", e.Err, Ended(ctx))
	}
	return e
}
