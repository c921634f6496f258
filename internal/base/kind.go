package base

import (
	"errors"
	"fmt"
)

// OfKind returns an error that matches the sentinel kind, and everything that cause matches except other sentinels. An error must match
// only one sentinel, or callers could not tell how to handle it.
func OfKind(kind, cause error) error { return &ofKind{kind, cause} }

type ofKind struct{ kind, cause error }

func (e *ofKind) Error() string { return fmt.Sprintf("%v: %v", e.kind, e.cause) }

func (e *ofKind) Is(target error) bool {
	if errors.Is(target, ErrStandby) {
		return errors.Is(e.kind, ErrUnavailable) && errors.Is(e.cause, target)
	}
	if CodeOf(target) != CodeNone {
		return target == e.kind //nolint:errorlint // sentinels
	}
	return errors.Is(e.cause, target)
}

func (e *ofKind) As(target any) bool { return errors.As(e.cause, target) }

// CauseOf returns the cause that OfKind has wrapped in err, or nil if there is none.
func CauseOf(err error) error {
	if e, ok := errors.AsType[*ofKind](err); ok {
		return e.cause
	}
	return nil
}

// OneKind makes err match only one sentinel. If err joins several errors, the result matches only the first sentinel among them, or
// ErrIndeterminate if any of them does. The message stays the same.
func OneKind(err error) error {
	for e := err; e != nil; e = errors.Unwrap(e) {
		if joined, ok := e.(interface{ Unwrap() []error }); ok { //nolint:errorlint // this walks the chain
			return firstKind(err, joined.Unwrap())
		}
	}
	return err
}

func firstKind(err error, parts []error) error {
	if errors.Is(err, ErrIndeterminate) {
		return narrowed{&ofKind{ErrIndeterminate, err}}
	}
	for _, part := range parts {
		if code := CodeOf(OneKind(part)); code != CodeNone {
			return narrowed{&ofKind{code.Err(), err}}
		}
	}
	return err
}

// narrowed is an ofKind that keeps the message of its cause, because that message already includes the sentinel's text.
type narrowed struct{ *ofKind }

func (e narrowed) Error() string { return e.cause.Error() }
