package base_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

func TestErrorText(t *testing.T) {
	long := strings.Repeat("x", 5000)
	short := long[:256] + "..."
	for _, c := range []struct {
		err  error
		want string
	}{
		{&base.Error{Op: "get", Key: base.K("p", "s"), Err: base.ErrNotFound}, "cache: get p:s: not found"},
		{&base.Error{Op: "scan", Node: "n2", Err: base.ErrClosed}, "cache: scan on n2: closed"},
		{&base.Error{Op: "put", RetryAfter: time.Second, Err: base.ErrOverloaded}, "cache: put: overloaded (retry after 1s)"},
		{&base.Error{Op: "put"}, "cache: put"},
		{&base.Error{Op: "put", Key: base.K(long, "s"), Err: base.ErrTooLarge}, "cache: put " + short + ":s: too large"},
		{&base.VersionError{Key: base.K("p", long), Have: 7}, "version mismatch: p:" + short + ": want absent, have 7"},
		{&base.VersionError{Key: base.K("p", "s"), Want: 0, Have: 7}, "version mismatch: p:s: want absent, have 7"},
		{&base.VersionError{Key: base.K("p", "s"), Want: base.AnyVersion}, "version mismatch: p:s: want present, have absent"},
		{&base.VersionError{Key: base.K("p", "s"), Want: 3, Have: 4}, "version mismatch: p:s: want 3, have 4"},
	} {
		if got := c.err.Error(); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func TestErrorsIsAndAs(t *testing.T) {
	err := error(&base.Error{Op: "put", Err: fmt.Errorf("put: %w", &base.VersionError{Have: 4})})
	var version *base.VersionError
	var outer *base.Error
	if !errors.Is(err, base.ErrVersionMismatch) || !errors.As(err, &version) || version.Have != 4 || !errors.As(err, &outer) {
		t.Error("details of a version mismatch are not reachable")
	}
	if errors.Is(err, base.ErrNotFound) || errors.Is(err, base.ErrConflict) {
		t.Error("an error of two kinds")
	}
}

func TestRetryable(t *testing.T) {
	for err, want := range map[error]bool{
		nil:                         false,
		base.ErrUnavailable:         true,
		base.ErrOverloaded:          true,
		base.ErrConflict:            true,
		base.ErrNoSpace:             true,
		base.ErrQuota:               true,
		base.ErrIndeterminate:       false,
		base.ErrNotFound:            false,
		base.ErrVersionMismatch:     false,
		base.ErrClosed:              false,
		base.ErrCorrupt:             false,
		context.Canceled:            false,
		context.DeadlineExceeded:    false,
		errors.New("anything else"): false,
		fmt.Errorf("%w: %w", base.ErrUnavailable, context.Canceled):         false,
		fmt.Errorf("%w: %w", base.ErrIndeterminate, base.ErrUnavailable):    false,
		fmt.Errorf("%w: %w", base.ErrUnavailable, context.DeadlineExceeded): true,
	} {
		if got := base.Retryable(err); got != want {
			t.Errorf("Retryable(%v) = %v", err, got)
		}
		if err != nil && base.Retryable(&base.Error{Op: "put", Err: err}) != want {
			t.Errorf("Retryable(%v) differs when wrapped", err)
		}
	}
}

func TestOfKind(t *testing.T) {
	detail := &base.VersionError{Have: 7}
	err := base.OfKind(base.ErrIndeterminate, fmt.Errorf("%w: %w: %w", base.ErrUnavailable, io.ErrClosedPipe, detail))
	var found *base.VersionError
	if !errors.Is(err, base.ErrIndeterminate) || errors.Is(err, base.ErrUnavailable) || !errors.Is(err, io.ErrClosedPipe) || !errors.As(err, &found) {
		t.Errorf("%v", err)
	}
	if errors.Is(err, base.ErrVersionMismatch) || base.CodeOf(err) != base.CodeOf(base.ErrIndeterminate) {
		t.Errorf("%v is of more than one kind", err)
	}
}

func TestOutcomeText(t *testing.T) {
	if fmt.Sprint(base.OutcomeUnknown, base.OutcomeNotApplied, base.OutcomeApplied, base.Outcome(9)) != "unknown not applied applied unknown" {
		t.Error("names of outcomes changed")
	}
}

func TestOneKind(t *testing.T) {
	for _, c := range []struct{ err, want, not error }{
		{errors.Join(base.ErrUnavailable, base.ErrClosed), base.ErrUnavailable, base.ErrClosed},
		{fmt.Errorf("a: %w", errors.Join(io.EOF, base.ErrClosed, base.ErrUnavailable)), base.ErrClosed, base.ErrUnavailable},
		{errors.Join(fmt.Errorf("%w: %w", base.ErrNoSpace, base.ErrNotFound), io.EOF), base.ErrNoSpace, base.ErrNotFound},
		{errors.Join(base.ErrUnavailable, base.ErrIndeterminate), base.ErrIndeterminate, base.ErrUnavailable},
		{fmt.Errorf("%w: %w", base.ErrUnavailable, context.Canceled), context.Canceled, base.ErrClosed},
		{base.ErrNotFound, base.ErrNotFound, base.ErrClosed},
	} {
		if got := base.OneKind(c.err); !errors.Is(got, c.want) || errors.Is(got, c.not) || got.Error() != c.err.Error() {
			t.Errorf("%q becomes %q, which should match %q and not %q", c.err, got, c.want, c.not)
		}
	}
}

func TestErrorNamesThePackageOnce(t *testing.T) {
	inner := &base.Error{Outcome: base.OutcomeUnknown, Err: errors.New("no answer")}
	if got := (&base.Error{Op: "drain", Err: fmt.Errorf("%w; asked again", inner)}).Error(); got != "cache: drain: no answer; asked again" {
		t.Error(got)
	}
}
