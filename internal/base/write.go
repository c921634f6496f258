package base

import (
	"time"
)

// ShardID numbers the shards of a directory from 0.
type ShardID uint16

// MaxShards is the largest shard count a directory may be created with.
const MaxShards = 1024

// CatalogShard is the shard of what a cluster records about itself. It comes
// after every shard that keys can live on.
const CatalogShard ShardID = MaxShards

// WriteKind says what a Write does.
type WriteKind uint8

// The kinds of writes. Their numbers are part of the command format.
const (
	WritePut WriteKind = iota
	WriteDelete
	WriteCheck // a condition without a write
	WriteAdd   // adds to the number at the key
	WriteTouch // gives the value at the key another expiry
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
	// KeepTTL has a put keep the expiry of the key. TTL and ExpiresAt count if the key is absent. A
	// WriteAdd always does so.
	KeepTTL bool
	// Indexed marks a write that an indexed table makes together with its entries, so that a TableGuard lets it pass.
	Indexed   bool
	Cond      Cond
	Key       Key
	Value     []byte        // WritePut only
	TTL       time.Duration // of the new value; 0 = does not expire
	ExpiresAt Version       // instead of TTL, when the new value expires; 0 = see TTL
	Add       *Addition     // WriteAdd only
	Original  Version       // of a put that a standby replays: its version on the primary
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

// Result is what became of one operation of a batch. Version is the new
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
	Limit    int           // items of a scan, or bytes of the values that a node reads for another; 0 = none
	KeysOnly bool
	Reverse  bool
	After    Key    // scans start right after (Reverse: before) this key, if not zero
	Cursor   string // the same, encoded; wins over After
	Snapshot bool   // a watch begins with the items that exist
	Previous bool   // a watch reports what each change has replaced
	Distinct bool   // a scan yields only the first item of each primary, and resumes after a whole primary
	// SecondaryPrefix is a hint that the caller of a scan discards the items whose secondary lacks it. The scan may skip them.
	SecondaryPrefix string
	// Now is the time by which a part of something larger is to judge what has expired,
	// in microseconds since the epoch; 0 = the present.
	Now uint64
	// Mark makes a Get set the mark before it reads. It is mostly nil.
	Mark *WriteMark
	// Marks makes a scan in a transaction check them instead of reading. It is mostly nil.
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
	Repeated    *bool // is told whether the transaction had been decided before; may be nil
	// Asked is what a batch asks for: another one with its RequestID is refused. nil for a function.
	Asked []Write
	// Subject is the only key that the function updates, or zero if that is not known. A call with
	// the same RequestID and another Subject is refused.
	Subject Key
	// Fingerprint describes the input of the function, or is nil. A call with the same RequestID and another one is refused.
	Fingerprint []byte
	// OnlyWrites has the RequestID of a function remembered only if that writes. It is looked up in any case.
	OnlyWrites bool
	// Pinned has a View run its function once, on a snapshot that the nodes keep for it.
	Pinned bool
	// Pipelined lets an Update read what the one before it is still committing.
	Pipelined bool
	// Internals, if not nil, is set before each run of the function.
	Internals *TxInternals
}

// Repeats says whether a transaction had been decided before the call, whose function then does
// not count.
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
