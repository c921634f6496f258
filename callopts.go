package cache

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
)

// The option interfaces are sealed: only this package creates options. Passing an option of
// the wrong interface, such as TTL to Get, does not compile. An option of the right interface
// that does not apply to the call, such as Reverse on a Get, returns ErrInvalid.

// ReadOption configures a read, scan or watch. See [Linearizable], [Stale],
// [Limit], [KeysOnly], [Reverse], [From], [After], [Snapshot] and [WithPrevious].
//
// If an option is given more than once, the last one wins. Conflicting options make
// the call fail with [ErrInvalid]. The same rules apply to [WriteOption] and
// [TxOption].
//
//	type ReadOption interface {
//		// contains filtered or unexported methods
//	}
type ReadOption = callopt.ReadOption

// WriteOption configures a write. See [IfVersion], [IfAbsent], [IfPresent], [TTL],
// [ExpiresAt], [KeepTTL], [Min], [Max] and [WithRequestID].
//
//	type WriteOption interface {
//		// contains filtered or unexported methods
//	}
type WriteOption = callopt.WriteOption

// TxOption configures a batch or transaction. See [Independent], [MaxAttempts],
// [Pinned], [Pipelined], [Repeated] and [WithRequestID].
//
//	type TxOption interface {
//		// contains filtered or unexported methods
//	}
type TxOption = callopt.TxOption

// AdminOption configures [Admin.DrainWith] or [Admin.RemoveWith]. See [Force].
type AdminOption interface{ adminOption() }

// WriteTxOption is both a [WriteOption] and a [TxOption].
//
//	type WriteTxOption interface {
//		WriteOption
//		TxOption
//	}
type WriteTxOption = callopt.WriteTxOption

type forceOption struct{}

func (forceOption) adminOption() {}

// IfVersion makes a write conditional on the key having version v. Version 0
// requires the key to be absent, and [AnyVersion] requires it to exist. If the
// condition fails, the write returns [ErrVersionMismatch].
func IfVersion(v Version) WriteOption { return callopt.IfVersion(v) }

// IfAbsent makes a write conditional on the key not existing. It is equivalent to
// IfVersion(0).
func IfAbsent() WriteOption { return callopt.IfAbsent() }

// IfPresent makes a write conditional on the key existing, with any version.
func IfPresent() WriteOption { return callopt.IfPresent() }

// TTL makes the key expire d after the write. d must be positive and at most 100
// years, and is rounded up to a microsecond. A later Put without a TTL removes the
// expiry, unless it uses [KeepTTL]. [Cache.Add] applies the TTL only when it
// creates the key.
//
// Reads check expiry against their node's clock, while writes check it against the
// time they started. A write in flight can therefore still see a value that a read
// has already found expired. To act on an expiry safely, for example to take over a
// lease, use a write with [IfAbsent] or a [Cache.Update] that reads the key and
// writes. Only one contender then wins.
func TTL(d time.Duration) WriteOption { return callopt.TTL(d) }

// ExpiresAt makes the key expire at t, as an alternative to [TTL]. A time in the
// past expires it immediately. The zero Time means no expiry, as in
// [Item].ExpiresAt. The year must be before 2255.
func ExpiresAt(t time.Time) WriteOption { return callopt.ExpiresAt(t) }

// KeepTTL makes a Put preserve the key's current expiry. If combined with [TTL] or
// [ExpiresAt], those apply only when the key does not exist. [Cache.Add] always
// preserves the expiry.
func KeepTTL() WriteOption { return callopt.KeepTTL() }

// Min makes [Cache.Add] fail with [ErrBounds] if the sum would be less than n.
func Min(n int64) WriteOption { return callopt.Min(n) }

// Max makes [Cache.Add] fail with [ErrBounds] if the sum would be greater than n.
func Max(n int64) WriteOption { return callopt.Max(n) }

// WithRequestID makes a write idempotent. It is applied at most once, and every
// retry with the same ID returns the original outcome, for as long as the ID is
// retained (see [RequestOptions]). id must not be zero. For a batch, pass it to
// [Cache.MultiPut] rather than to an operation.
//
// One ID names one call. If a request makes several writes, give each its own ID
// with RequestID.Derive, as in WithRequestID(id.Derive("debit")). For an update of
// one primary, pass id.For(primary), which avoids a two-phase commit.
//
// An error such as [ErrOverloaded] from a retry describes only that attempt. An
// earlier attempt may have been applied.
//
// A retry must be identical to the original: the same key, or the same operations
// in the same order. An ID is stored on the shard of its write. Reusing it for a
// different request returns [ErrRequestReused] if that request goes to the same
// shard, but otherwise it may be applied as a separate write. The writes of a
// [Cache.Update] are not compared, since its function may write something different
// each time; the first call with the ID wins. [Table.Update] does compare its key.
func WithRequestID(id RequestID) WriteTxOption { return callopt.WithRequestID(id) }

// Independent makes [Cache.MultiPut] apply each operation separately instead of
// atomically. Operations whose conditions hold are applied, and the others report
// an error in their [Result]. It cannot be combined with a request ID.
func Independent() TxOption { return callopt.Independent() }

// MaxAttempts limits how many times [Cache.View] or [Cache.Update] calls its
// function before failing with [ErrConflict]. 0 selects the default of 64.
// [Cache.MultiPut] ignores it unless the batch contains a [DeleteRangeOp].
func MaxAttempts(n int) TxOption { return callopt.MaxAttempts(n) }

// Fingerprint describes the input of an [Cache.Update] with a request ID, such as the
// encoded order. A later call with that ID and another fingerprint, or with none,
// returns [ErrRequestReused] instead of counting as a retry. If the first call had no
// fingerprint, any later one counts as its retry. Other calls ignore this option.
func Fingerprint(input []byte) TxOption { return callopt.Fingerprint(input) }

// Pinned makes [Cache.View] call its function exactly once, on a snapshot that
// contains every write acknowledged before the call. The view takes no locks, and
// items do not expire in it. Use it for reports and exports.
//
// In a cluster with several Raft groups, taking the snapshot pauses all writes for
// about two round trips. View returns [ErrOverloaded] if the cluster already keeps
// 1,024 such snapshots, and [ErrUnavailable] until an upgrade from 0.2.0 is finalized.
// The view survives the loss of any one other node, once an upgrade from 0.3.0 is finalized.
//
// [Cache.Update] and [Cache.MultiPut] reject this option with [ErrInvalid].
func Pinned() TxOption { return callopt.Pinned() }

// Pipelined speeds up concurrent calls of [Cache.Update] or [Table.Update] on the
// same key. The function may read a value that another pipelined call on this node
// is still committing, so that many calls share one disk write and round trip. Such
// an item has version [PendingVersion].
//
// The call stays strictly serializable. If the value does not commit, the run is
// discarded, even if it failed or panicked, and the function is called again. It
// must not store or depend on Item.Version. A [TTL] counts from the end of the
// function.
//
// Where pipelining cannot apply, the call runs normally. Other calls ignore this
// option.
func Pipelined() TxOption { return callopt.Pipelined() }

// Repeated reports, in *is, whether a [Cache.Update] was a retry of a request ID
// that had already been applied. The variable is set whenever Update succeeds.
//
// On such a retry the function has no effect and may not be called at all, so read
// any results from the keys that the first call wrote. [Cache.MultiPut] ignores
// this option unless the batch contains a [DeleteRangeOp].
func Repeated(is *bool) TxOption { return callopt.Repeated(is) }

// Force drains or removes a node even if that leaves fewer replicas than
// [ClusterOptions].ReplicationFactor.
func Force() AdminOption { return forceOption{} }

// Linearizable makes a read return the latest acknowledged value. This is the
// default.
func Linearizable() ReadOption { return callopt.Linearizable() }

// Stale allows a read to return data up to max old, so that the local replica can
// serve it even while other nodes are down. max must not be negative. A stale read
// may miss recent writes made through other nodes. It includes those that this node
// has acknowledged, unless the replica has lost contact with a quorum. It waits for
// them for up to 500 ms, or half the time until its deadline.
//
// If the local replica may be older than max, the read goes to another node. If
// none responds, it fails with a [*StaleError] giving the replica's possible age.
// After a restart without a quorum, the age is measured from the shard's latest
// write.
//
// A node with no replica of the key fetches a value at most max/2 old and serves it
// to stale reads for another max/2. A frequently read key thus costs the other
// nodes only a few reads per second.
//
// On a standalone node, a stale read is always current but does not wait for the
// disk, so it can return a write that a crash later undoes.
func Stale(max time.Duration) ReadOption { return callopt.Stale(max) }

// Limit stops a scan after n items, or a watch after n changes. 0 means no limit. n
// must not be negative.
func Limit(n int) ReadOption { return callopt.Limit(n) }

// KeysOnly leaves Item.Value nil, which avoids copying values. Versions and expiry
// times are still returned.
func KeysOnly() ReadOption { return callopt.KeysOnly() }

// Reverse scans in descending key order.
func Reverse() ReadOption { return callopt.Reverse() }

// From resumes a scan after the item that cursor came from, in the direction of the
// scan. An empty cursor starts at the beginning, which is convenient for the first
// page. A malformed cursor, or one not returned by Item.Cursor, results in
// [ErrInvalid].
//
// For [Cache.Watch], From resumes after the event that cursor came from, and an
// empty cursor starts at the current time.
func From(cursor string) ReadOption { return callopt.From(cursor) }

// After resumes a scan after key, in the direction of the scan. The key need not
// exist. The zero key starts at the beginning.
func After(key Key) ReadOption { return callopt.After(key) }

// Snapshot makes [Cache.Watch] deliver the existing items as puts, followed by all
// later changes without a gap. The state is consistent only from the first
// [EventCurrent] on. When combined with [From], a snapshot is sent only if the
// cursor is empty or too old.
func Snapshot() ReadOption { return callopt.Snapshot() }

// WithPrevious makes [Cache.Watch] set [Event].Previous to the item that a put has replaced, or
// that a deletion, an expiry or an eviction has removed. It does not exist for a new key or an
// item of a [Snapshot], and may be missing after [Cache.DeleteRange]. If a put replaces an expired
// item for which no [EventExpire] was sent, Previous is that item.
//
// Previous values are recorded only while a watch asks for them, so an older cursor gives
// [ErrTooOld]. The watch fails with [ErrUnavailable] until an upgrade from 0.6.0 is finalized.
func WithPrevious() ReadOption { return callopt.WithPrevious() }

// The options are declared in callopt, which the HTTP client shares.

func resolveRead(opts []ReadOption) (base.ReadOptions, error) { return callopt.ResolveRead(opts) }
func resolveGet(opts []ReadOption) (base.ReadOptions, error)  { return callopt.ResolveGet(opts) }
func resolveScan(opts []ReadOption) (base.ReadOptions, error) { return callopt.ResolveScan(opts) }
func resolveTx(opts []TxOption) (base.TxOptions, error)       { return callopt.ResolveTx(opts) }

func resolveWrite(w *base.Write, opts []WriteOption) (RequestID, error) {
	return callopt.ResolveWrite(w, opts)
}

// resolveAdmin reports whether opts include Force.
func resolveAdmin(opts []AdminOption) (force bool, err error) {
	for _, o := range opts {
		if _, ok := o.(forceOption); !ok {
			return false, callopt.UnknownOption()
		}
		force = true
	}
	return force, nil
}
