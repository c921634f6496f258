package cache

import "github.com/distributedcache/cache/internal/base/callopt"

// This file decodes call options into plain structs, for clients, proxies and fakes
// that implement [Store] without a cache in their process.

// ReadRequest is the decoded form of a list of read options, as returned by
// [DescribeRead].
//
//	type ReadRequest struct {
//		Stale    bool          // a stale result is acceptable
//		MaxStale time.Duration // maximum staleness, if Stale is set
//		Limit    int           // maximum number of items; 0 means no limit
//		KeysOnly bool
//		Reverse  bool
//		After    Key    // resume a scan after this key, if not zero
//		Cursor   string // the cursor passed to From
//		Snapshot bool   // start a watch with the existing items
//		Previous bool   // report previous values in a watch
//	}
type ReadRequest = callopt.ReadRequest

// DescribeRead decodes read options. It returns [ErrInvalid] if they are invalid or
// conflict. The Describe functions let clients, proxies and fakes implement [Store]
// without a local cache.
func DescribeRead(opts ...ReadOption) (ReadRequest, error) {
	return callopt.DescribeRead(opts...)
}

// WriteRequest is the decoded form of a write and its options, as returned by
// [DescribePut], [DescribeDelete] and [DescribeOps].
//
//	type WriteRequest struct {
//		Kind  string // "put", "delete", "add", "touch", "check" or "delete_range"
//		Key   Key
//		Range Range         // for "delete_range"
//		Value []byte        // for "put"
//		TTL   time.Duration // for "put", "add" and "touch"; 0 if not set
//		// ExpiresAt is the expiry time, if one was given instead of a TTL.
//		ExpiresAt time.Time
//		KeepTTL   bool   // a put keeps the expiry of an existing key
//		Delta     int64  // for "add"
//		Min, Max  *int64 // bounds of the sum; nil if not set
//		// IfVersion, if not nil, is the version the key must have; 0 means it must not
//		// exist. IfPresent requires it to exist with any version.
//		IfVersion *Version
//		IfPresent bool
//		RequestID RequestID // zero if none was given
//	}
type WriteRequest = callopt.WriteRequest

// DescribePut decodes the arguments of [Cache.Put]. It returns [ErrInvalid] if the
// options are invalid or conflict.
func DescribePut(key Key, value []byte, opts ...WriteOption) (WriteRequest, error) {
	return callopt.DescribePut(key, value, opts...)
}

// DescribeDelete is like [DescribePut] for [Cache.Delete].
func DescribeDelete(key Key, opts ...WriteOption) (WriteRequest, error) {
	return callopt.DescribeDelete(key, opts...)
}

// DescribeAdd is like [DescribePut] for [Cache.Add].
func DescribeAdd(key Key, delta int64, opts ...WriteOption) (WriteRequest, error) {
	return callopt.DescribeAdd(key, delta, opts...)
}

// DescribeTouch is like [DescribePut] for [Cache.Touch].
func DescribeTouch(key Key, opts ...WriteOption) (WriteRequest, error) {
	return callopt.DescribeTouch(key, opts...)
}

// DescribeOps decodes the operations of a batch, in order. It returns [ErrInvalid]
// if an operation is the zero Op or has invalid or conflicting options.
func DescribeOps(ops ...Op) ([]WriteRequest, error) {
	return callopt.DescribeOps(ops...)
}

// TxRequest is the decoded form of batch or transaction options, as returned by
// [DescribeTx].
//
//	type TxRequest struct {
//		Independent bool
//		MaxAttempts int // 0 means the default
//		RequestID   RequestID
//		Repeated    *bool // the pointer passed to Repeated, or nil
//		Pinned      bool
//		Pipelined   bool
//	}
type TxRequest = callopt.TxRequest

// DescribeTx decodes batch or transaction options. It returns [ErrInvalid] if they
// are invalid or conflict.
func DescribeTx(opts ...TxOption) (TxRequest, error) {
	return callopt.DescribeTx(opts...)
}
