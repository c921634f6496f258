package base

import (
	"time"
)

// ShardID numbers the shards of a directory from 0.
type ShardID uint16

// MaxShards is the largest shard count a directory may be created with.
const MaxShards = 1024

// CatalogShard is the shard that holds the cluster's catalog. Its number is
// above that of every shard that holds keys.
const CatalogShard ShardID = MaxShards

// WriteKind says what a Write does.
type WriteKind uint8

// The kinds of writes. Their numbers are part of the command format.
const (
	WritePut WriteKind = iota
	WriteDelete
	WriteCheck // a condition without a write
	WriteAdd   // adds to the number at the key
	WriteTouch // changes the expiry of the key, and keeps its value
)

// CondKind says which condition a write carries.
type CondKind uint8

// The kinds of conditions. Their numbers are part of the command format.
const (
	CondNone CondKind = iota
	CondVersion
	CondPresent
)

// Cond is the condition under which a write is applied. With CondVersion and
// version 0 the key must be absent.
type Cond struct {
	Kind    CondKind
	Version Version
}

// Holds reports whether the condition holds for a key of version have, 0 if
// it is absent.
func (c Cond) Holds(have Version) bool {
	switch c.Kind {
	case CondVersion:
		return have == c.Version
	case CondPresent:
		return have != 0
	default:
		return true
	}
}

// Want returns what VersionError.Want reports for this condition.
func (c Cond) Want() Version {
	if c.Kind == CondPresent {
		return AnyVersion
	}
	return c.Version
}

// Write is one operation of a write request.
type Write struct {
	Kind WriteKind
	// KeepTTL makes a put keep the expiry of an existing key. TTL and ExpiresAt then apply only if the key is absent. A WriteAdd always
	// behaves that way.
	KeepTTL bool
	// Indexed marks a write that an indexed table makes together with its entries, so that a TableGuard lets it pass.
	Indexed   bool
	Cond      Cond
	Key       Key
	Value     []byte        // WritePut only
	TTL       time.Duration // the lifetime of the new value; 0 = does not expire
	ExpiresAt Version       // when the new value expires, instead of TTL; 0 = see TTL
	Add       *Addition     // WriteAdd only
	Original  Version       // for a put that a standby replays: its version on the primary site
}

// VersionIn returns the version that a put gets in a transaction with the given version.
func (w *Write) VersionIn(txn Version) Version {
	if w.Original != 0 {
		return w.Original
	}
	return txn
}

// Bytes returns how much the write counts against the limit of a batch.
func (w *Write) Bytes() int { return w.Key.Bytes() + len(w.Value) }

// Result is the outcome of one operation of a batch. Version is the new
// version of a put, an add or a touch, the removed version of a delete (0 if there was nothing),
// or the version that a check found. Err is nil if the operation was applied.
type Result struct {
	Key     Key
	Version Version // new version for a put, deleted version for a delete, current version for a check
	Err     error   // nil if the operation was applied
	Sum     int64   // for an add: the sum, or the current value with ErrBounds
	Culprit bool    // this operation caused its atomic batch to fail
}

// ReadOptions are the resolved options of one read.
type ReadOptions struct {
	Stale    bool          // read this node's replica ...
	MaxStale time.Duration // ... if it is at most this far behind
	Limit    int           // the maximum items of a scan, or bytes of values in a read for another node; 0 = no limit
	KeysOnly bool
	Reverse  bool
	After    Key    // scans start right after (Reverse: before) this key, if not zero
	Cursor   string // the same as After, in encoded form; takes precedence over After
	Snapshot bool   // a watch begins with the items that exist
	Previous bool   // a watch reports what each change has replaced
	Distinct bool   // a scan yields only the first item of each primary, and resumes after a whole primary
	// SecondaryPrefix is a hint that the caller of a scan discards the items whose secondary lacks it. The scan may skip them.
	SecondaryPrefix string
	// Now is the time at which to evaluate expiry, in microseconds since the epoch, so that all parts of a larger read agree on what
	// has expired. 0 means the current time.
	Now uint64
	// Mark, if not nil, makes a Get set the mark's Since before it reads. See WriteMark.
	Mark *WriteMark
	// Marks, if not nil, makes a scan in a transaction check whether the marked primaries were written, instead of reading items.
	Marks *WriteMarks
}

// Narrow returns the part of r that is left to scan under these options.
func (ro *ReadOptions) Narrow(r Range) (Range, error) {
	after := ro.After
	if ro.Cursor != "" {
		var err error
		if after, err = DecodeCursor(ro.Cursor); err != nil {
			return Range{}, err
		}
	}
	rest := r.After(after, ro.Reverse)
	if ro.Distinct && !after.IsZero() {
		rest = AfterPrimary(r, after.Primary, ro.Reverse)
	}
	return rest, rest.Validate()
}

// PendingVersion is the version of an item that the transaction itself has
// written and not yet committed.
const PendingVersion = Version(1<<53 - 1)

// TxOptions are the resolved options of one batch or transaction.
type TxOptions struct {
	Independent bool
	MaxAttempts int // 0 = default
	RequestID   RequestID
	Repeated    *bool // if not nil, set to whether an earlier call with RequestID had already decided the transaction
	// Asked holds the writes that a batch asks for. A call with the same RequestID and different writes is rejected. It is nil for an
	// application's function.
	Asked []Write
	// Subject is the only key that the function updates, or zero if that is not known. A call with
	// the same RequestID and another Subject is refused.
	Subject Key
	// Fingerprint describes the input of the function, or is nil. A call with the same RequestID and a different Fingerprint is rejected.
	Fingerprint []byte
	// OnlyWrites stores the RequestID only if the function writes something. The ID is looked up in either case.
	OnlyWrites bool
	// Pinned makes a View run its function once, on a snapshot that the nodes keep for it.
	Pinned bool
	// Pipelined lets an Update read the writes of an earlier Update that is still committing.
	Pipelined bool
	// Internals, if not nil, is set before each run of the function.
	Internals *TxInternals
}

// Repeats stores is in *o.Repeated, unless that pointer is nil. is means that an earlier call had already decided the transaction, so
// this call's function has no effect.
func (o *TxOptions) Repeats(is bool) {
	if o.Repeated != nil {
		*o.Repeated = is
	}
}

// Limits bound what one request may ask for.
type Limits struct {
	MaxValueBytes int
	MaxBatchOps   int
	MaxBatchBytes int
	MaxInFlight   int // writes that may wait at once
	CallTimeout   CallTimeout
}

// HardMaxValueBytes bounds MaxValueBytes; HardMaxBatchOps and
// HardMaxBatchBytes bound the others. The decoders of the command format
// refuse anything larger before they allocate.
const (
	HardMaxValueBytes = 4 << 20
	HardMaxBatchOps   = 100_000
	HardMaxBatchBytes = 16 << 20
)
