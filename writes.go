package cache

import (
	"context"
	"errors"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/node"
)

// Add atomically adds delta to the counter at key and returns the sum and the new
// version. A missing key counts as 0. Concurrent calls on the same key do not
// conflict.
//
// A counter is stored as a decimal integer, in the form written by strconv and
// [JSON]. Add returns [ErrDecode] if the key holds any other value. If the sum
// would overflow an int64 or violate [Min] or [Max], Add changes nothing and
// returns the current value with [ErrBounds].
//
// Add preserves the expiry of an existing key; [TTL] and [ExpiresAt] apply only
// when it creates the key. It also accepts conditions and [WithRequestID]. A retry
// with the same request ID returns the original sum.
func (c *Cache) Add(ctx context.Context, key Key, delta int64, opts ...WriteOption) (int64, Version, error) {
	if ctx == nil {
		return 0, 0, refused("add", key, errNilContext())
	}
	w := callopt.AddWrite(key, delta)
	id, err := resolveWrite(&w, opts)
	if err != nil {
		return 0, 0, refused("add", key, err)
	}
	return c.node.Add(ctx, w, id)
}

// Touch changes the expiry of key without changing its value, and returns the new
// version. Set the expiry with [TTL] or [ExpiresAt], or pass neither to remove it.
// Touch also accepts conditions and [WithRequestID]. It returns [ErrNotFound] if
// the key is missing or has expired.
//
// To implement a sliding expiry with few writes, call Touch only when less than
// half of the TTL remains (see Item.ExpiresAt).
func (c *Cache) Touch(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	if ctx == nil {
		return 0, refused("touch", key, errNilContext())
	}
	w := base.Write{Kind: base.WriteTouch, Key: key}
	id, err := resolveWrite(&w, opts)
	if err != nil {
		return 0, refused("touch", key, err)
	}
	return c.node.Write(ctx, w, id)
}

// AddOp returns a batch operation that adds delta to the counter at key, like
// [Cache.Add]. The sum is returned in [Result].Sum. If it is out of bounds, the
// batch fails.
func AddOp(key Key, delta int64, opts ...WriteOption) Op { return callopt.AddOp(key, delta, opts...) }

// TouchOp returns a batch operation that changes the expiry of key, like
// [Cache.Touch]. If the key is missing, the batch fails with [ErrNotFound]. Because
// a touch rewrites the value, a batch or transaction may contain at most 128
// touches.
func TouchOp(key Key, opts ...WriteOption) Op {
	return callopt.TouchOp(key, opts...)
}

// Add adds delta to the counter at key when the transaction commits. See
// [Cache.Add]. It does not read the key, so it does not conflict with concurrent
// additions. If the sum is out of bounds or the value is not an integer,
// [Cache.Update] fails with [ErrBounds] or [ErrDecode].
//
// Calling [Tx.Get] on the key returns the sum, but makes the transaction conflict
// with concurrent additions. A second write to the key in the same transaction may
// also read it, and then returns these errors immediately. Two Adds without bounds
// or a TTL do not read the key.
func (tx *Tx) Add(key Key, delta int64, opts ...WriteOption) error {
	return tx.write("add", callopt.AddWrite(key, delta), opts)
}

// Touch changes the expiry of key when the transaction commits. See [Cache.Touch].
// It reads the key, and returns [ErrNotFound] immediately if the key does not exist
// in this transaction.
func (tx *Tx) Touch(key Key, opts ...WriteOption) error {
	return tx.write("touch", base.Write{Kind: base.WriteTouch, Key: key}, opts)
}

// DeleteRange deletes all keys in r. A range within one primary is deleted
// atomically. A larger range is deleted shard by shard, so after [ErrIndeterminate]
// some keys may remain and the call should be retried.
//
// Locks, the leases of loaders, index entries and the records of servers stay, unless r
// lies within their prefix, such as PrimaryPrefix([LockPrefix]).
//
// The only option accepted is [WithRequestID], and only for a range within one
// primary. Anything else returns [ErrInvalid].
//
// The cost is one log entry per shard, or up to six if r spans those prefixes,
// regardless of the number of keys. Keys that a [Cache.Watch] covers also cost one
// history entry each. Until an upgrade from 0.2.0 is finalized, a multi-primary range
// that is watched or archived costs one write per primary.
func (c *Cache) DeleteRange(ctx context.Context, r Range, opts ...WriteOption) error {
	if ctx == nil {
		return refused("deleterange", Key{}, errNilContext())
	}
	id, err := callopt.ResolveDeleteRange(opts)
	if err != nil {
		return refused("deleterange", Key{}, err)
	}
	return c.node.DeleteRange(ctx, r, id)
}

// DeleteRange deletes the keys in r that are visible to the transaction, including
// its own writes. The transaction conflicts with concurrent inserts into r. It
// keeps the same reserved keys as [Cache.DeleteRange].
//
// Each key counts toward [LimitOptions].MaxBatchOps; exceeding it returns
// [ErrTooLarge]. On error, no keys are deleted.
func (tx *Tx) DeleteRange(r Range) error {
	return node.TxError(tx.Context(), "deleterange", Key{}, tx.tx.DeleteRange(r, HardMaxBatchOps))
}

// DeleteRangeOp returns a batch operation that deletes all keys in r, which must
// lie within one primary. See [Cache.DeleteRange].
//
// It must precede the other operations in the batch, which may then write keys in
// r. As in any batch, their conditions are evaluated against the state before the
// batch.
//
// A batch with a DeleteRangeOp runs as a [Cache.Update]. It needs read permission
// on r, and each deleted key counts toward [LimitOptions].MaxBatchOps. A retry with
// the same request ID returns less detail than the first call: no deleted versions
// or sums, no [*VersionError] for a failed condition, and [ErrVersionMismatch] for
// a failed touch.
func DeleteRangeOp(r Range) Op { return callopt.DeleteRangeOp(r) }

// multiPutRanges is MultiPut for a batch with a DeleteRangeOp.
func (c *Cache) multiPutRanges(ctx context.Context, ops []Op, writes []base.Write, to base.TxOptions) ([]Result, error) {
	for i := range ops {
		if callopt.RangeOf(ops[i]) != nil && i > 0 && callopt.RangeOf(ops[i-1]) == nil {
			return nil, refused("multiput", Key{}, invalidf("operation %d: a DeleteRangeOp must come before all other operations", i))
		}
	}
	if to.Independent {
		return nil, refused("multiput", Key{}, invalidf("Independent cannot be used with a DeleteRangeOp"))
	}
	var batch node.RangeBatch
	for i := range ops {
		// Asked encodes the end of a range as a check without a condition, which a caller's own checks never are.
		if to.Asked = append(to.Asked, writes[i]); callopt.RangeOf(ops[i]) != nil {
			to.Asked = append(to.Asked, base.Write{Kind: base.WriteCheck, Key: callopt.RangeOf(ops[i]).End})
			batch.Ranges = append(batch.Ranges, *callopt.RangeOf(ops[i]))
		}
	}
	batch.Writes = writes[len(batch.Ranges):]
	version, err := c.node.Update(ctx, func(tx *node.Tx) error { return node.TxError(ctx, "multiput", Key{}, batch.Run(tx)) }, to)
	opsErr := err
	if e, ok := errors.AsType[*Error](err); ok && e.Outcome == OutcomeApplied { // the batch was applied, and only the audit log failed
		opsErr = nil
	}
	results := batch.Results(version, opsErr)
	for i := range results {
		results[i].Err = node.TxError(ctx, "multiput", results[i].Key, results[i].Err)
	}
	return results, err
}
