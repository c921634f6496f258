package cache

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/callopt"
)

// Raw returns a codec that stores byte slices unchanged. For other formats, such as
// Protocol Buffers, implement [Codec].
func Raw() Codec[[]byte] { return rawCodec{} }

type rawCodec struct{}

func (rawCodec) Encode(value []byte) ([]byte, error) { return value, nil }
func (rawCodec) Decode(data []byte) ([]byte, error)  { return data, nil }

// In returns a view of the table that reads and writes through tx, using the
// context of tx. This lets a function that takes a *Table work both inside and
// outside a transaction. Puts return [PendingVersion].
func (t *Table[T]) In(tx *Tx) *Table[T] { return &Table[T]{store: txStore{tx}, codec: t.codec} }

// Update performs an atomic read-modify-write of the entry at key. fn may change
// the entry's Value and ExpiresAt; a missing entry has Version 0. If fn returns an
// error, nothing is stored. As with [Cache.Update], fn may be called more than
// once. A request ID that was already used for another key returns
// [ErrRequestReused]; use RequestID.Derive to give each update its own ID.
//
// Over [Remote], Update uses compare-and-set and accepts no request ID.
func (t *Table[T]) Update(ctx context.Context, key Key, fn func(e *Entry[T]) error, opts ...TxOption) (Version, error) {
	if fn == nil {
		return 0, refused("update", key, invalidf("the update function is nil"))
	}
	if to, err := resolveTx(opts); err == nil && !to.RequestID.IsZero() {
		opts = append(slices.Clip(opts), callopt.Subject(key))
	}
	ran := false
	update := func(tx *Tx) error {
		ran = true
		e, err := t.GetTx(tx, key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
		e.Key = key
		before := e
		if err := fn(&e); err != nil {
			return err
		}
		if before.Version == PendingVersion && e.ExpiresAt.Equal(before.ExpiresAt) { // a TTL counts from the commit, which is still to come
			return t.PutTx(tx, key, e.Value, KeepTTL())
		}
		return t.PutTx(tx, key, e.Value, ExpiresAt(e.ExpiresAt))
	}
	version, err := t.store.Update(ctx, update, opts...)
	if ran || !errors.Is(err, errRemoteTx) { // unlike the store's type, the error also shows through a wrapper
		return version, err
	}
	to, err := resolveTxCall(ctx, update, opts)
	if err != nil {
		return 0, refused("update", key, err)
	}
	return t.compareAndSet(ctx, key, fn, to)
}

// txStore is a transaction as a Store.
type txStore struct{ tx *Tx }

var _ Store = txStore{}

// checkRead refuses options that mean nothing in a transaction.
func checkRead(opts []ReadOption) (keysOnly bool, err error) {
	ro, err := resolveGet(opts)
	if err == nil && ro.Stale {
		err = invalidf("a transaction cannot read stale values")
	}
	return ro.KeysOnly, err
}

func (s txStore) Get(_ context.Context, key Key, opts ...ReadOption) (Item, error) {
	keysOnly, err := checkRead(opts)
	if err != nil {
		return Item{}, refused("get", key, err)
	}
	item, err := s.tx.Get(key)
	if keysOnly {
		item.Value = nil
	}
	return item, err
}

func (s txStore) MultiGet(_ context.Context, keys []Key, opts ...ReadOption) ([]Item, error) {
	keysOnly, err := checkRead(opts)
	if err != nil {
		return nil, refused("multiget", Key{}, err)
	}
	items, err := s.tx.MultiGet(keys)
	if keysOnly {
		for i := range items {
			items[i].Value = nil
		}
	}
	return items, err
}

func (s txStore) RangeScan(_ context.Context, r Range, opts ...ReadOption) iter.Seq2[Item, error] {
	return s.tx.RangeScan(r, opts...)
}

func (s txStore) Put(_ context.Context, key Key, value []byte, opts ...WriteOption) (Version, error) {
	if err := s.tx.Put(key, value, opts...); err != nil {
		return 0, err
	}
	return PendingVersion, nil
}

// Delete reads the key first, since it returns the version that the key had.
func (s txStore) Delete(_ context.Context, key Key, opts ...WriteOption) (Version, error) {
	item, err := s.tx.Get(key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return 0, err
	}
	return item.Version, s.tx.Delete(key, opts...)
}

func (s txStore) MultiPut(context.Context, []Op, ...TxOption) ([]Result, error) {
	return nil, refused("multiput", Key{}, invalidf("MultiPut cannot be used inside a transaction; write through the Tx instead"))
}

// View runs fn in the transaction itself.
func (s txStore) View(_ context.Context, fn func(tx *Tx) error, _ ...TxOption) error { return fn(s.tx) }

// Update runs fn in the transaction itself, which applies what fn writes.
func (s txStore) Update(_ context.Context, fn func(tx *Tx) error, opts ...TxOption) (Version, error) {
	to, err := resolveTx(opts)
	if err == nil && !to.RequestID.IsZero() {
		err = invalidf("a request id cannot be used inside a transaction; pass it to the outer Update")
	}
	if err != nil {
		return 0, refused("update", Key{}, err)
	}
	if err := fn(s.tx); err != nil {
		return 0, err
	}
	return PendingVersion, nil
}

func (s txStore) Outcome(context.Context, RequestID) (Outcome, Version, error) {
	return OutcomeUnknown, 0, refused("outcome", Key{}, invalidf("Outcome cannot be used inside a transaction"))
}

func (s txStore) Watch(context.Context, Range, ...ReadOption) iter.Seq2[Event, error] {
	return failedWatch(invalidf("Watch cannot be used inside a transaction; watch the cache instead"))
}
