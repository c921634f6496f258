package base

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// The sentinel errors. Every error of the cache matches exactly one of them
// with errors.Is; most are wrapped in *Error, which carries the details.
var (
	// ErrNotFound: the key has no value.
	ErrNotFound = errors.New("not found")
	// ErrVersionMismatch: a condition of the write did not hold; see
	// *VersionError. Nothing was applied.
	ErrVersionMismatch = errors.New("version mismatch")
	// ErrConflict: the transaction conflicted with others too often. Nothing
	// was applied; run it again.
	ErrConflict = errors.New("conflict with another transaction")
	// ErrRequestReused: this request id was used before with another payload.
	// Nothing was applied; use a new id for a new request.
	ErrRequestReused = errors.New("request id reused for a different request")
	// ErrUnauthenticated: the caller did not prove who it is.
	ErrUnauthenticated = errors.New("unauthenticated")
	// ErrPermission: the caller may not do this.
	ErrPermission = errors.New("permission denied")
	// ErrUnavailable: the operation could not be served in time. For a write,
	// nothing was applied.
	ErrUnavailable = errors.New("unavailable")
	// ErrIndeterminate: the write may or may not have been applied. Call
	// Outcome with the request id in the error, or retry the write with the
	// request id that it was given.
	ErrIndeterminate = errors.New("outcome unknown")
	// ErrOverloaded: too much work is in flight. Nothing was applied; try
	// again after Error.RetryAfter.
	ErrOverloaded = errors.New("overloaded")
	// ErrQuota: the caller's quota is used up.
	ErrQuota = errors.New("quota exceeded")
	// ErrNoSpace: free disk space is below the reserve. Writes are rejected
	// until there is room again; reads continue.
	ErrNoSpace = errors.New("no space left above the disk reserve")
	// ErrTooLarge: a key, value, batch or transaction is over a limit.
	ErrTooLarge = errors.New("too large")
	// ErrCorrupt: stored data failed a checksum. Damaged data is never returned as
	// a value; restore this directory from a replica or a backup.
	ErrCorrupt = errors.New("corrupt data")
	// ErrInvalid: an argument or an option is not valid.
	ErrInvalid = errors.New("invalid")
	// ErrClosed: the cache has been closed.
	ErrClosed = errors.New("closed")
	// ErrAuditUnavailable: the audit log could not be written, and strict mode
	// rejects calls that it cannot record.
	ErrAuditUnavailable = errors.New("audit unavailable")
	// ErrInUse: another cache, in this or another process, has the data
	// directory open.
	ErrInUse = errors.New("data directory in use")
	// ErrRemoved: this node was removed from its cluster, or has since rejoined
	// it with another data directory. Nothing was applied; the node serves again
	// after a start with an empty directory.
	ErrRemoved = errors.New("not a member of the cluster any more")
	// ErrDecode: a stored value is intact, but not what the caller's codec expects.
	ErrDecode = errors.New("the value does not decode")
	// ErrBounds: the sum of an add would exceed its bounds or overflow an int64. Nothing was
	// applied.
	ErrBounds = errors.New("the sum is out of bounds")
	// ErrTooOld: the changes after the cursor of a watch are no longer retained.
	ErrTooOld = errors.New("cursor is older than the retained history")
)

// ErrStandby is the ErrUnavailable of a site that is not the primary. It has no Code, because it is never sent between nodes.
var ErrStandby = fmt.Errorf("%w: this site is not the primary", ErrUnavailable)

// LagExceededError is the ErrStandby of a primary whose bound on loss stops the writes. Clients treat both alike, and try the other site.
type LagExceededError struct{}

// Error does not contain the text of ErrStandby, because the site is the primary.
func (LagExceededError) Error() string {
	return ErrUnavailable.Error() + ": the bound on loss has stopped the writes"
}

// Unwrap returns ErrStandby.
func (LagExceededError) Unwrap() error { return ErrStandby }

// The errors of indexed tables. Like ErrStandby, each wraps a sentinel, and is never sent between nodes.
var (
	// ErrDuplicate: another row has the same value in a unique index. Nothing was applied.
	ErrDuplicate = fmt.Errorf("%w: duplicate value in a unique index", ErrInvalid)
	// ErrIndexNotReady: the index has not been built, or was dropped.
	ErrIndexNotReady = fmt.Errorf("%w: index is not ready", ErrUnavailable)
	// ErrSchemaMismatch: the program's schema does not fit the stored table. Nothing was applied.
	ErrSchemaMismatch = fmt.Errorf("%w: schema does not match the table", ErrInvalid)
)

// Outcome reports whether a write was applied.
type Outcome int

// The outcomes of a write. OutcomeUnknown is the zero value: the write may or
// may not have been applied.
const (
	OutcomeUnknown Outcome = iota
	OutcomeNotApplied
	OutcomeApplied
)

// String returns "unknown", "not applied" or "applied".
func (o Outcome) String() string {
	switch o {
	case OutcomeNotApplied:
		return "not applied"
	case OutcomeApplied:
		return "applied"
	default:
		return "unknown"
	}
}

// Error is what every failed operation returns. Use errors.Is with the
// sentinels to branch on the kind, and errors.As for the details.
type Error struct {
	Op         string        // the operation: "get", "put", "multiput", ...
	Key        Key           // the key involved, if there is exactly one
	Shard      int           // the shard involved, or -1 if there is not exactly one
	Node       string        // the node that failed; empty for the local node
	Outcome    Outcome       // for writes: applied, not applied or unknown
	RetryAfter time.Duration // for ErrOverloaded: how long to wait before retrying
	RequestID  RequestID     // the write's ID, or a generated one if the outcome is unknown
	Err        error         // the cause; wraps a sentinel
}

// Error returns one line that names the operation, the key, shortened if it is
// long, and the cause.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("cache")
	if e.Op != "" {
		b.WriteString(": " + e.Op)
	}
	if !e.Key.IsZero() {
		b.WriteByte(' ')
		b.WriteString(e.Key.brief())
	}
	if e.Node != "" {
		b.WriteString(" on ")
		b.WriteString(e.Node)
	}
	if e.Err != nil {
		cause := e.Err.Error()
		if inner, ok := errors.AsType[*Error](e.Err); ok && inner.Op == "" { // such an inner error only carries an outcome, so drop its prefix
			cause = strings.Replace(cause, inner.Error(), strings.TrimPrefix(inner.Error(), "cache: "), 1)
		}
		b.WriteString(": " + cause)
	}
	if e.RetryAfter > 0 {
		fmt.Fprintf(&b, " (retry after %v)", e.RetryAfter)
	}
	return b.String()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// VersionError is the cause of ErrVersionMismatch: Key had version Have, but
// the write required Want. Version 0 means an absent key. Want is AnyVersion
// if the write only required the key to exist.
type VersionError struct {
	Key        Key
	Want, Have Version
}

// AnyVersion in VersionError.Want means that the key had to exist, with any version.
const AnyVersion = ^Version(0)

// Error says what was wanted and what was found.
func (e *VersionError) Error() string {
	want := fmt.Sprint(uint64(e.Want))
	switch e.Want {
	case 0:
		want = "absent"
	case AnyVersion:
		want = "present"
	}
	have := fmt.Sprint(uint64(e.Have))
	if e.Have == 0 {
		have = "absent"
	}
	return fmt.Sprintf("%v: %s: want %s, have %s", ErrVersionMismatch, e.Key.brief(), want, have)
}

// Is makes errors.Is(err, ErrVersionMismatch) true.
func (e *VersionError) Is(target error) bool { return target == ErrVersionMismatch }

// UnknownAge is the StaleError.Age of a replica whose lag is unknown.
const UnknownAge = time.Duration(math.MaxInt64)

// StaleError is the cause of a failed stale read: the local replica may be up to Age behind,
// the read allowed only Max, and no other node responded.
type StaleError struct {
	Shard    int
	Age, Max time.Duration // Age is the maximum Duration if unknown
	Err      error         // why no other node responded
}

// Error says how far behind the replica may be.
func (e *StaleError) Error() string {
	age := "an unknown time"
	if e.Age != UnknownAge {
		age = e.Age.Round(time.Millisecond).String()
	}
	return fmt.Sprintf("the local replica of shard %d may be %s behind, but the read allows only %v: %v", e.Shard, age, e.Max, e.Err)
}

// Unwrap returns why no other node responded.
func (e *StaleError) Unwrap() error { return e.Err }

// Retryable reports whether the same call may succeed if it is retried after
// a delay. It is false for ErrIndeterminate: retry such a write only with its
// request id.
func Retryable(err error) bool {
	if errors.Is(err, context.Canceled) || errors.Is(err, ErrIndeterminate) {
		return false
	}
	for _, target := range []error{ErrUnavailable, ErrOverloaded, ErrConflict, ErrNoSpace, ErrQuota} {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}
