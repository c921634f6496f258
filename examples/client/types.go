package client

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
)

// These types are identical to the types of the same name in package cache, which documents their fields and methods.
type (
	// Key identifies a value: a primary, which selects the shard, and a secondary.
	Key = base.Key
	// Range is the half-open interval [Start, End) of keys.
	Range = base.Range
	// Version is the commit timestamp of a write, in microseconds. 0 means that the key is absent.
	Version = base.Version
	// Item is a key with its value, version and expiry time.
	Item = base.Item
	// RequestID identifies a write, so that it is applied at most once.
	RequestID = base.RequestID
	// Op is one operation of a [Client.MultiPut].
	Op = callopt.Op
	// Result is the result of one operation of a batch.
	Result = base.Result
	// Event is a change reported by [Client.Watch].
	Event = base.Event
	// EventKind is the type of an [Event].
	EventKind = base.EventKind
	// ReadOption is an option of a read, a scan or a watch.
	ReadOption = callopt.ReadOption
	// WriteOption is an option of a single write.
	WriteOption = callopt.WriteOption
	// TxOption is an option of a batch.
	TxOption = callopt.TxOption
	// WriteTxOption is both a [WriteOption] and a [TxOption].
	WriteTxOption = callopt.WriteTxOption
	// Error is the error type of all calls. It wraps one of the sentinel errors and carries the key, the request ID and the [Outcome].
	Error = base.Error
	// VersionError is the cause of [ErrVersionMismatch]. It holds the expected and the actual version.
	VersionError = base.VersionError
	// Outcome says whether a write was applied.
	Outcome = base.Outcome
)

// Maximum lengths of the two parts of a key, in bytes.
const (
	MaxPrimaryBytes   = base.MaxPrimaryBytes
	MaxSecondaryBytes = base.MaxSecondaryBytes
)

// AnyVersion matches every version of a key that exists.
const AnyVersion = base.AnyVersion

// Outcomes of a write.
const (
	OutcomeUnknown    = base.OutcomeUnknown
	OutcomeNotApplied = base.OutcomeNotApplied
	OutcomeApplied    = base.OutcomeApplied
)

// Kinds of watch events.
const (
	EventPut         = base.EventPut
	EventDelete      = base.EventDelete
	EventExpire      = base.EventExpire
	EventDeleteRange = base.EventDeleteRange
	EventCurrent     = base.EventCurrent
	EventReset       = base.EventReset
)

// Sentinel errors, for use with errors.Is. They are the same values as in package cache.
var (
	ErrNotFound         = base.ErrNotFound
	ErrVersionMismatch  = base.ErrVersionMismatch
	ErrConflict         = base.ErrConflict
	ErrRequestReused    = base.ErrRequestReused
	ErrUnauthenticated  = base.ErrUnauthenticated
	ErrPermission       = base.ErrPermission
	ErrUnavailable      = base.ErrUnavailable
	ErrIndeterminate    = base.ErrIndeterminate
	ErrOverloaded       = base.ErrOverloaded
	ErrQuota            = base.ErrQuota
	ErrNoSpace          = base.ErrNoSpace
	ErrTooLarge         = base.ErrTooLarge
	ErrCorrupt          = base.ErrCorrupt
	ErrInvalid          = base.ErrInvalid
	ErrSchemaMismatch   = base.ErrSchemaMismatch
	ErrClosed           = base.ErrClosed
	ErrAuditUnavailable = base.ErrAuditUnavailable
	ErrInUse            = base.ErrInUse
	ErrRemoved          = base.ErrRemoved
	ErrDecode           = base.ErrDecode
	ErrBounds           = base.ErrBounds
	ErrStandby          = base.ErrStandby
	ErrTooOld           = base.ErrTooOld
)

// K returns the key with the given parts.
func K(primary, secondary string) Key { return base.K(primary, secondary) }

// ParseKey parses the escaped "primary:secondary" form that Key.String returns.
func ParseKey(s string) (Key, error) { return base.ParseKey(s) }

// All returns the range of all keys.
func All() Range { return base.All() }

// Primary returns the range of all keys whose primary is p.
func Primary(p string) Range { return base.Primary(p) }

// PrimaryPrefix returns the range of all keys whose primary starts with p.
func PrimaryPrefix(p string) Range { return base.PrimaryPrefix(p) }

// OneKey returns the range that contains only key.
func OneKey(key Key) Range { return base.OneKey(key) }

// NewRequestID returns a random request ID.
func NewRequestID() RequestID { return base.NewRequestID() }

// ParseRequestID parses the 32 hexadecimal digits that RequestID.String returns.
func ParseRequestID(s string) (RequestID, error) { return base.ParseRequestID(s) }

// Retryable reports whether the same call may succeed after a pause. It is false for [ErrIndeterminate].
func Retryable(err error) bool { return base.Retryable(err) }

// PutOp returns an operation that stores value at key.
func PutOp(key Key, value []byte, opts ...WriteOption) Op { return callopt.PutOp(key, value, opts...) }

// DeleteOp returns an operation that deletes key.
func DeleteOp(key Key, opts ...WriteOption) Op { return callopt.DeleteOp(key, opts...) }

// AddOp returns an operation that adds delta to the counter at key.
func AddOp(key Key, delta int64, opts ...WriteOption) Op { return callopt.AddOp(key, delta, opts...) }

// TouchOp returns an operation that changes the expiry time of key.
func TouchOp(key Key, opts ...WriteOption) Op { return callopt.TouchOp(key, opts...) }

// CheckOp returns a condition: key must have version v, or be absent if v is 0.
func CheckOp(key Key, v Version) Op { return callopt.CheckOp(key, v) }

// DeleteRangeOp returns an operation that deletes a range within one primary. It must precede all other kinds of operation.
func DeleteRangeOp(r Range) Op { return callopt.DeleteRangeOp(r) }

// IfVersion applies the write only if the key has version v. 0 means that the key must be absent.
func IfVersion(v Version) WriteOption { return callopt.IfVersion(v) }

// IfAbsent applies the write only if the key does not exist.
func IfAbsent() WriteOption { return callopt.IfAbsent() }

// IfPresent applies the write only if the key exists.
func IfPresent() WriteOption { return callopt.IfPresent() }

// TTL makes the value expire d after the write.
func TTL(d time.Duration) WriteOption { return callopt.TTL(d) }

// ExpiresAt makes the value expire at t.
func ExpiresAt(t time.Time) WriteOption { return callopt.ExpiresAt(t) }

// KeepTTL makes a put keep the current expiry time of the key.
func KeepTTL() WriteOption { return callopt.KeepTTL() }

// Min rejects an add whose sum would be less than n.
func Min(n int64) WriteOption { return callopt.Min(n) }

// Max rejects an add whose sum would be greater than n.
func Max(n int64) WriteOption { return callopt.Max(n) }

// WithRequestID sets the request ID, so that the caller can retry the write without applying it twice.
func WithRequestID(id RequestID) WriteTxOption { return callopt.WithRequestID(id) }

// Independent applies the operations of a batch individually instead of atomically.
func Independent() TxOption { return callopt.Independent() }

// MaxAttempts is accepted for compatibility with package cache. The server chooses the number of attempts.
func MaxAttempts(n int) TxOption { return callopt.MaxAttempts(n) }

// Repeated sets *is to whether a batch with a [DeleteRangeOp] had already been applied under its request ID.
func Repeated(is *bool) TxOption { return callopt.Repeated(is) }

// Linearizable reads the latest acknowledged value. This is the default.
func Linearizable() ReadOption { return callopt.Linearizable() }

// Stale lets a replica serve the read if it lags by at most max.
func Stale(max time.Duration) ReadOption { return callopt.Stale(max) }

// Limit stops a scan or a watch after n items. 0 means no limit.
func Limit(n int) ReadOption { return callopt.Limit(n) }

// KeysOnly omits values from the results.
func KeysOnly() ReadOption { return callopt.KeysOnly() }

// Reverse scans in descending order.
func Reverse() ReadOption { return callopt.Reverse() }

// From resumes a scan or a watch after the item or event that cursor came from.
func From(cursor string) ReadOption { return callopt.From(cursor) }

// After starts a scan after key.
func After(key Key) ReadOption { return callopt.After(key) }

// Snapshot makes a watch report the existing items before it reports changes.
func Snapshot() ReadOption { return callopt.Snapshot() }

// WithPrevious makes a watch set Event.Previous to the item that each change has replaced or removed.
func WithPrevious() ReadOption { return callopt.WithPrevious() }
