package cache

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
)

// Sentinel errors. Every error from this package matches one of them with
// [errors.Is]. Failed operations wrap them in an [*Error] with more detail.
// "Nothing was applied" refers to the whole batch or transaction.
var (
	// ErrNotFound means the key does not exist.
	ErrNotFound = base.ErrNotFound
	// ErrVersionMismatch means a write condition failed. Nothing was applied. Use
	// [errors.As] with [*VersionError] for details.
	ErrVersionMismatch = base.ErrVersionMismatch
	// ErrConflict means a transaction ran out of attempts because of concurrent
	// writes. Nothing was applied, and it can be retried. [Error].Key is a key that
	// changed, or the start of a scanned range that did, if one can be found.
	ErrConflict = base.ErrConflict
	// ErrRequestReused means the request ID was already used for a different
	// request. This call applied nothing, but the earlier one may have been
	// applied. Use a new ID only for a new request.
	ErrRequestReused = base.ErrRequestReused
	// ErrUnauthenticated means the caller's credentials are not valid.
	ErrUnauthenticated = base.ErrUnauthenticated
	// ErrPermission means the caller is not authorized for the operation.
	ErrPermission = base.ErrPermission
	// ErrUnavailable means the operation could not be served in time. For a write
	// of keys, this call applied nothing, though an earlier call with the same
	// request ID may have. For an administrative change, check Error.Outcome.
	ErrUnavailable = base.ErrUnavailable
	// ErrIndeterminate means the write may have been applied or may be applied
	// later, though never after a later write to the same key through this Cache.
	// Call [Cache.Outcome] with [Error].RequestID to find out. If you supplied the
	// ID with [WithRequestID], you can also retry with it. A [Cache.DeleteRange]
	// across several primaries has no ID and should simply be retried.
	ErrIndeterminate = base.ErrIndeterminate
	// ErrOverloaded means too many operations are in progress. Nothing was applied.
	// Retry after [Error].RetryAfter.
	ErrOverloaded = base.ErrOverloaded
	// ErrQuota is reserved for future use and is never returned.
	ErrQuota = base.ErrQuota
	// ErrNoSpace means free disk space is below the reserve. Reads still work, and
	// writes resume automatically when space is available.
	ErrNoSpace = base.ErrNoSpace
	// ErrTooLarge means a key, value, batch or transaction exceeds a limit.
	ErrTooLarge = base.ErrTooLarge
	// ErrCorrupt means stored data failed its checksum. Corrupt data is never
	// returned as a value. Restore the directory from a backup. Test for
	// [ErrDecode] first, because a decoding error also matches ErrCorrupt even
	// though the stored bytes are intact.
	ErrCorrupt = base.ErrCorrupt
	// ErrInvalid means an argument or option is invalid. Nothing was applied.
	ErrInvalid = base.ErrInvalid
	// ErrClosed means the cache has been closed.
	ErrClosed = base.ErrClosed
	// ErrAuditUnavailable means the audit log cannot be written and
	// [AuditOptions].Strict is set.
	ErrAuditUnavailable = base.ErrAuditUnavailable
	// ErrInUse means another cache, in this or another process, has the data
	// directory open.
	ErrInUse = base.ErrInUse
	// ErrRemoved means this node was removed from its cluster, or has since
	// rejoined with another data directory. Nothing was applied. Restart the node
	// with an empty directory. A node without replicas also returns it once its
	// cluster has been restored or recreated, and then only needs a restart.
	ErrRemoved = base.ErrRemoved
	// ErrDecode means a [Table] could not decode a value with its [Codec], or
	// [Cache.Add] found a value that is not an integer. The stored bytes are intact
	// and [Cache.Get] returns them; they were written by another program or
	// version. A Table's error names the key and the type.
	ErrDecode = base.ErrDecode
	// ErrBounds means a [Cache.Add] would violate [Min] or [Max], or overflow an
	// int64. Nothing was applied.
	ErrBounds = base.ErrBounds
	// ErrTooOld means the cursor of a [Cache.Watch] is older than the retained
	// history. Restart the watch with [Snapshot].
	ErrTooOld = base.ErrTooOld
	// ErrStandby means this site is a standby or was superseded, or that
	// ArchiveOptions.MaxLag has stopped its writes. Nothing was applied;
	// send the call to the primary. It also matches [ErrUnavailable].
	ErrStandby = base.ErrStandby
	// ErrDuplicate means another row of an [IndexedTable] has the same value in a unique
	// index. Nothing was applied. Use [errors.As] with [*DuplicateError] for details. It also
	// matches [ErrInvalid].
	ErrDuplicate = base.ErrDuplicate
	// ErrIndexNotReady means an index has not been built, is being built, is suspended, or was dropped.
	// See [IndexedTable.Build]. It also matches [ErrUnavailable].
	ErrIndexNotReady = base.ErrIndexNotReady
	// ErrSchemaMismatch means a [Schema] does not fit the stored table: it lacks one of the
	// indexes, has another function for one, has another name, or overlaps another table. A write
	// to a row that does not go through its [IndexedTable] also returns it. Nothing was applied.
	// It also matches [ErrInvalid].
	ErrSchemaMismatch = base.ErrSchemaMismatch
)

// DuplicateError gives the details of an [ErrDuplicate]. It leaves out the value, which may be
// personal data.
//
//	type DuplicateError struct {
//		Table string
//		Index string
//		Key   Key // the row that was refused, or that could not be indexed
//		Other Key // the row that already has the value
//	}
//
//	// Error names the index and both rows.
//	func (e *DuplicateError) Error() string
//
//	// Unwrap returns ErrDuplicate.
//	func (e *DuplicateError) Unwrap() error
type DuplicateError = indexes.DuplicateError

// Error is the error type returned by failed operations. Use [errors.Is] to test
// for the sentinel it wraps, and [errors.As] to access its fields.
//
//	type Error struct {
//		Op         string        // the operation: "get", "put", "multiput", ...
//		Key        Key           // the key involved, if there is exactly one
//		Shard      int           // the shard involved, or -1 if there is not exactly one
//		Node       string        // the node that failed; empty for the local node
//		Outcome    Outcome       // for writes: applied, not applied or unknown
//		RetryAfter time.Duration // for ErrOverloaded: how long to wait before retrying
//		RequestID  RequestID     // the write's ID, or a generated one if the outcome is unknown
//		Err        error         // the cause; wraps a sentinel
//	}
//
//	// Error returns one line that names the operation, the key, shortened if it is
//	// long, and the cause.
//	func (e *Error) Error() string
//
//	// Unwrap returns the cause.
//	func (e *Error) Unwrap() error
type Error = base.Error

// VersionError gives the details of an [ErrVersionMismatch]: the write required
// version Want of Key, but found Have. Version 0 means absent. Want is [AnyVersion]
// if the write only required the key to exist.
//
//	type VersionError struct {
//		Key        Key
//		Want, Have Version
//	}
//
//	// Error says what was wanted and what was found.
//	func (e *VersionError) Error() string
//
//	// Is makes errors.Is(err, ErrVersionMismatch) true.
//	func (e *VersionError) Is(target error) bool
type VersionError = base.VersionError

// StaleError reports that a [Stale] read failed because the local replica may be up
// to Age behind, which exceeds Max, and no other node responded. It matches
// [ErrUnavailable].
//
//	type StaleError struct {
//		Shard    int
//		Age, Max time.Duration // Age is the maximum Duration if unknown
//		Err      error         // why no other node responded
//	}
//
//	// Error says how far behind the replica may be.
//	func (e *StaleError) Error() string
//
//	// Unwrap returns why no other node responded.
//	func (e *StaleError) Unwrap() error
type StaleError = base.StaleError

// Outcome reports whether a write was applied: [OutcomeUnknown],
// [OutcomeNotApplied] or [OutcomeApplied]. String returns "unknown", "not applied"
// or "applied".
//
//	type Outcome int
//
//	// String returns "unknown", "not applied" or "applied".
//	func (o Outcome) String() string
type Outcome = base.Outcome

// Write outcomes. OutcomeUnknown, the zero value, means the write may or may not
// have been applied, or its request ID is no longer retained.
const (
	OutcomeUnknown    = base.OutcomeUnknown
	OutcomeNotApplied = base.OutcomeNotApplied
	OutcomeApplied    = base.OutcomeApplied
)

// Retryable reports whether the call that returned err may succeed if retried
// unchanged after a backoff. It is false for [ErrIndeterminate], because such a
// write is safe to retry only with its request ID.
//
// A retry loop needs two other exit conditions. Stop when ctx.Err() is not nil,
// unless each attempt has a fresh context. Also stop when [Cache.Done] is closed,
// because a fenced cache returns ErrUnavailable until it is reopened.
func Retryable(err error) bool { return base.Retryable(err) }

// refused returns the error of a call that was rejected before anything was
// applied. cause wraps a sentinel.
func refused(op string, key Key, cause error) error {
	return &Error{Op: op, Key: key, Shard: -1, Outcome: OutcomeNotApplied, Err: cause}
}

// invalidf returns an error that wraps ErrInvalid.
func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// errNilContext returns the cause of the error for a call with a nil context.
func errNilContext() error {
	return invalidf("the context is nil; pass context.Background() instead")
}
