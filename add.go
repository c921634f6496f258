package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/callopt"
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
