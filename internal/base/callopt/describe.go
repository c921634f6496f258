package callopt

import (
	"math"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// ReadRequest is what the options of a read ask for. [DescribeRead] returns it.
type ReadRequest struct {
	Stale    bool          // a stale result is acceptable
	MaxStale time.Duration // maximum staleness, if Stale is set
	Limit    int           // maximum number of items; 0 means no limit
	KeysOnly bool
	Reverse  bool
	After    base.Key // resume a scan after this key, if not zero
	Cursor   string   // the cursor passed to From
	Snapshot bool     // start a watch with the existing items
	Previous bool     // report previous values in a watch
}

// DescribeRead returns what opts ask for, or cache.ErrInvalid if they contradict each other.
func DescribeRead(opts ...ReadOption) (ReadRequest, error) {
	ro, err := ResolveRead(opts)
	if err != nil {
		return ReadRequest{}, refused("", base.Key{}, err)
	}
	return ReadRequest{
		Stale: ro.Stale, MaxStale: ro.MaxStale, Limit: ro.Limit, KeysOnly: ro.KeysOnly, Reverse: ro.Reverse,
		After: ro.After, Cursor: ro.Cursor, Snapshot: ro.Snapshot, Previous: ro.Previous,
	}, nil
}

// WriteRequest is what one write asks for. [DescribePut], [DescribeDelete] and
// [DescribeOps] return it.
type WriteRequest struct {
	Kind  string // "put", "delete", "add", "touch", "check" or "delete_range"
	Key   base.Key
	Range base.Range    // for "delete_range"
	Value []byte        // for "put"
	TTL   time.Duration // for "put", "add" and "touch"; 0 if not set
	// ExpiresAt is the expiry time, if one was given instead of a TTL.
	ExpiresAt time.Time
	KeepTTL   bool   // a put keeps the expiry of an existing key
	Delta     int64  // for "add"
	Min, Max  *int64 // bounds of the sum; nil if not set
	// IfVersion, if not nil, is the version the key must have; 0 means it must not
	// exist. IfPresent requires it to exist with any version.
	IfVersion *base.Version
	IfPresent bool
	RequestID base.RequestID // zero if none was given
}

// DescribePut returns what a cache.Cache.Put with these arguments asks for, or cache.ErrInvalid if the options contradict each other.
func DescribePut(key base.Key, value []byte, opts ...WriteOption) (WriteRequest, error) {
	return describeWrite(base.Write{Kind: base.WritePut, Key: key, Value: value}, opts)
}

// DescribeDelete is DescribePut for a cache.Cache.Delete.
func DescribeDelete(key base.Key, opts ...WriteOption) (WriteRequest, error) {
	return describeWrite(base.Write{Kind: base.WriteDelete, Key: key}, opts)
}

// DescribeAdd is DescribePut for a cache.Cache.Add.
func DescribeAdd(key base.Key, delta int64, opts ...WriteOption) (WriteRequest, error) {
	return describeWrite(AddWrite(key, delta), opts)
}

// DescribeTouch is DescribePut for a cache.Cache.Touch.
func DescribeTouch(key base.Key, opts ...WriteOption) (WriteRequest, error) {
	return describeWrite(base.Write{Kind: base.WriteTouch, Key: key}, opts)
}

func describeWrite(w base.Write, opts []WriteOption) (WriteRequest, error) {
	id, err := ResolveWrite(&w, opts)
	if err != nil {
		return WriteRequest{}, refused("", w.Key, err)
	}
	r := writeRequestOf(&w)
	r.RequestID = id
	return r, nil
}

func writeRequestOf(w *base.Write) WriteRequest {
	kind := "put"
	switch w.Kind {
	case base.WriteDelete:
		kind = "delete"
	case base.WriteCheck:
		kind = "check"
	case base.WriteAdd:
		kind = "add"
	case base.WriteTouch:
		kind = "touch"
	}
	r := WriteRequest{
		Kind: kind, Key: w.Key, Value: w.Value, TTL: w.TTL, ExpiresAt: w.ExpiresAt.Time(), KeepTTL: w.KeepTTL,
		IfPresent: w.Cond.Kind == base.CondPresent,
	}
	if w.Add != nil {
		by := *w.Add
		r.Delta = by.Delta
		if by.Min != math.MinInt64 {
			r.Min = &by.Min
		}
		if by.Max != math.MaxInt64 {
			r.Max = &by.Max
		}
	}
	if w.Cond.Kind == base.CondVersion {
		version := w.Cond.Version
		r.IfVersion = &version
	}
	return r
}

// DescribeOps returns what the operations of a batch ask for, in order. It returns cache.ErrInvalid if an operation is the zero Op
// or has contradictory options.
func DescribeOps(ops ...Op) ([]WriteRequest, error) {
	writes, err := ResolveOps(ops)
	if err != nil {
		return nil, err
	}
	requests := make([]WriteRequest, len(writes))
	for i := range writes {
		requests[i] = writeRequestOf(&writes[i])
		if r := ops[i].rng; r != nil {
			requests[i] = WriteRequest{Kind: "delete_range", Range: *r}
		}
	}
	return requests, nil
}

// TxRequest is what the options of a batch or transaction ask for. [DescribeTx]
// returns it.
type TxRequest struct {
	Independent bool
	MaxAttempts int // 0 means the default
	RequestID   base.RequestID
	Repeated    *bool // the pointer passed to Repeated, or nil
	Pinned      bool
	Pipelined   bool
}

// DescribeTx returns what opts ask for, or cache.ErrInvalid if they contradict each other.
func DescribeTx(opts ...TxOption) (TxRequest, error) {
	to, err := ResolveTx(opts)
	if err != nil {
		return TxRequest{}, refused("", base.Key{}, err)
	}
	return TxRequest{
		Independent: to.Independent,
		MaxAttempts: to.MaxAttempts,
		RequestID:   to.RequestID,
		Repeated:    to.Repeated,
		Pinned:      to.Pinned,
		Pipelined:   to.Pipelined,
	}, nil
}
