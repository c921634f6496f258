package metrics

import (
	"context"
	"errors"

	"github.com/distributedcache/cache/internal/base"
)

// Op is a kind of operation.
type Op uint8

// The kinds of operations.
const (
	OpGet Op = iota
	OpMultiGet
	OpRangeScan
	OpPut
	OpDelete
	OpMultiPut
	OpView
	OpUpdate
	OpOutcome
	OpFlush
	OpCompact
	OpBackup

	numOps
)

// String returns the name that appears in metrics, logs and base.OpStats.
func (op Op) String() string {
	names := [numOps]string{
		"get", "multiget", "rangescan", "put", "delete", "multiput", "view", "update", "outcome", "flush", "compact", "backup",
	}
	switch {
	case op < numOps:
		return names[op]
	case op == OpAdd:
		return "add"
	case op == OpTouch:
		return "touch"
	case op == OpCount:
		return "count"
	case op == OpPrimaries:
		return "primaries"
	}
	return "unknown"
}

// These kinds of operations are counted as puts or as scans, because each separately counted kind adds dozens of Prometheus series.
const (
	OpAdd Op = numOps + iota
	OpTouch
	OpCount
	OpPrimaries
)

// countedAs returns the kind of operation under which op is counted.
func (op Op) countedAs() Op {
	switch op {
	case OpAdd, OpTouch:
		return OpPut
	case OpCount, OpPrimaries:
		return OpRangeScan
	}
	return op
}

// WritesOne reports whether the operation is a write to one key.
func (op Op) WritesOne() bool { return op == OpPut || op == OpDelete || op == OpAdd || op == OpTouch }

// hasOneKey reports whether the operation always concerns exactly one key.
func (op Op) hasOneKey() bool { return op == OpGet || op.WritesOne() }

// isLong reports whether the operation processes all data, so that a long duration is normal.
func (op Op) isLong() bool { return op == OpBackup || op == OpCompact }

// ErrAborted stands for an error that the application's function returned from a transaction, such as insufficient funds.
var ErrAborted = errors.New("aborted by its function")

// outcome is one way in which an operation can end.
type outcome struct {
	label string // the value of the label "outcome"
	err   error  // the sentinel that the operation's error wraps
	class int    // one of the constants below
}

// The classes of outcomes.
const (
	normalResult  = iota // a normal result, such as a missing key, a version mismatch or ErrAborted
	callerFailure        // a failure that the caller can avoid
	cacheFailure         // a failure of the cache; the alert rules count these
)

const numOutcomes = 20

// outcomes lists all outcomes. If an error wraps two sentinels, the earlier entry wins. So the cache's own errors come before the
// context error that may have caused them.
func outcomes() [numOutcomes]outcome {
	return [numOutcomes]outcome{
		{"ok", nil, normalResult},
		{"not_found", base.ErrNotFound, normalResult},
		{"version_mismatch", base.ErrVersionMismatch, normalResult},
		{"out_of_bounds", base.ErrBounds, normalResult},
		{"conflict", base.ErrConflict, callerFailure},
		{"request_reused", base.ErrRequestReused, callerFailure},
		{"unauthenticated", base.ErrUnauthenticated, callerFailure},
		{"permission", base.ErrPermission, callerFailure},
		{"indeterminate", base.ErrIndeterminate, cacheFailure},
		{"overloaded", base.ErrOverloaded, cacheFailure},
		{"quota", base.ErrQuota, callerFailure},
		{"no_space", base.ErrNoSpace, cacheFailure},
		{"too_large", base.ErrTooLarge, callerFailure},
		{"corrupt", base.ErrCorrupt, cacheFailure},
		{"invalid", base.ErrInvalid, callerFailure},
		{"closed", base.ErrClosed, callerFailure},
		{"canceled", context.Canceled, callerFailure},
		{"unavailable", base.ErrUnavailable, cacheFailure},
		{"aborted", ErrAborted, normalResult}, // last, because the function may have returned an error of the cache
		{"other", nil, cacheFailure},
	}
}

// classify returns the index in outcomes of the outcome of an operation that ended with err.
func classify(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, base.ErrNotFound): // a fast path, because read misses are frequent
		return 1
	case errors.Is(err, base.ErrDecode): // a transaction's function could not decode an intact value, which is no failure of the cache
		err = ErrAborted
	}
	for i, o := range outcomes() {
		if errors.Is(err, o.err) || o.err == base.ErrUnavailable && errors.Is(err, context.DeadlineExceeded) {
			return i
		}
	}
	return numOutcomes - 1
}
