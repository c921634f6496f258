package cache

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
)

// Codec encodes and decodes values of type T. Its methods must be safe for
// concurrent use. The slice returned by Encode must not be modified afterward.
// Decode may retain its argument.
//
// A write retried with [WithRequestID] must carry the same bytes. If the encoding
// is not deterministic, for example because it includes a nonce, retry with the
// same [Op] or use [Table.Update].
type Codec[T any] interface {
	Encode(value T) ([]byte, error)
	Decode(data []byte) (T, error)
}

// Entry is an [Item] with a decoded value. For a missing key, Version is 0 and
// Value is the zero value of T.
type Entry[T any] struct {
	Key       Key
	Value     T
	Version   Version
	ExpiresAt time.Time // zero if the entry does not expire
}

// Exists reports whether the entry was found.
func (e Entry[T]) Exists() bool { return e.Version != 0 }

// Cursor returns a cursor that [From] uses to resume a scan after this entry.
func (e Entry[T]) Cursor() string { return Item{Key: e.Key}.Cursor() }

// Table is a typed view of a [Store] whose values have type T. It is stateless, so
// any number of tables can share a store.
//
// If a value cannot be encoded, the write fails with [ErrInvalid] and nothing is
// stored. If a value cannot be decoded, the read fails with an [ErrDecode] that
// names the key and also matches [ErrCorrupt].
type Table[T any] struct {
	store Store
	codec Codec[T]
}

// NewTable returns a typed view of s that uses codec, such as [JSON].
func NewTable[T any](s Store, codec Codec[T]) *Table[T] {
	return &Table[T]{store: s, codec: codec}
}

// Get returns the entry at key, or [ErrNotFound]. See [Cache.Get].
func (t *Table[T]) Get(ctx context.Context, key Key, opts ...ReadOption) (Entry[T], error) {
	item, err := t.store.Get(ctx, key, opts...)
	if err != nil {
		return Entry[T]{}, err
	}
	return t.entry("get", item, opts)
}

// MultiGet returns one entry per key, in the order of keys. A missing key has
// Version 0. See [Cache.MultiGet].
func (t *Table[T]) MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Entry[T], error) {
	items, err := t.store.MultiGet(ctx, keys, opts...)
	if err != nil {
		return nil, err
	}
	entries := make([]Entry[T], len(items))
	for i, item := range items {
		if !item.Exists() {
			entries[i].Key = item.Key
			continue
		}
		if entries[i], err = t.entry("multiget", item, opts); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// RangeScan returns an iterator over the entries in r in key order. See
// [Cache.RangeScan]. A value that cannot be decoded yields [ErrDecode] instead of
// an entry, and the loop may continue with the next one. The keys of locks and loaders
// are skipped, unless r lies within [LockPrefix] or [LoaderPrefix].
func (t *Table[T]) RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Entry[T], error] {
	return t.scan(ctx, r, base.LeaseKeys.SkippedIn(r), opts)
}

// scan is RangeScan without the keys for which skipped returns true. skipped may be nil.
func (t *Table[T]) scan(ctx context.Context, r Range, skipped func(Key) bool, opts []ReadOption) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		for item, err := range scanWithout(ctx, t.store, r, skipped, opts) {
			if err != nil {
				yield(Entry[T]{}, err)
				return
			}
			if !yield(t.entry("rangescan", item, opts)) {
				return
			}
		}
	}
}

// Put stores value at key and returns the new version. See [Cache.Put].
func (t *Table[T]) Put(ctx context.Context, key Key, value T, opts ...WriteOption) (Version, error) {
	data, err := t.encode(value)
	if err != nil {
		return 0, refused("put", key, err)
	}
	return t.store.Put(ctx, key, data, opts...)
}

// Delete removes key and returns the version it had. See [Cache.Delete].
func (t *Table[T]) Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	return t.store.Delete(ctx, key, opts...)
}

// PutOp is like the [PutOp] function, but encodes value first.
func (t *Table[T]) PutOp(key Key, value T, opts ...WriteOption) Op {
	data, err := t.encode(value)
	op := PutOp(key, data, opts...)
	if err != nil {
		return callopt.Failed(op, err)
	}
	return op
}

// GetTx reads the entry at key within tx. It returns [ErrNotFound] if the key does
// not exist.
func (t *Table[T]) GetTx(tx *Tx, key Key) (Entry[T], error) {
	item, err := tx.Get(key)
	if err != nil {
		return Entry[T]{}, err
	}
	return t.entry("get", item, nil)
}

// PutTx stores value at key within tx. See [Tx.Put].
func (t *Table[T]) PutTx(tx *Tx, key Key, value T, opts ...WriteOption) error {
	data, err := t.encode(value)
	if err != nil {
		return refused("put", key, err)
	}
	return tx.Put(key, data, opts...)
}

// encode returns the stored form of value, or a cause that wraps ErrInvalid.
func (t *Table[T]) encode(value T) ([]byte, error) {
	data, err := t.codec.Encode(value)
	if err != nil {
		return nil, base.OfKind(ErrInvalid, fmt.Errorf("encoding the value: %w", err))
	}
	return data, nil
}

// undecoded is an ErrDecode that also matches ErrCorrupt, so that programs can handle both kinds of unusable value alike.
type undecoded struct{ error }

func (e undecoded) Unwrap() error { return e.error }

func (undecoded) Is(target error) bool { return target == ErrCorrupt }

// entry returns item with its value decoded, if opts read values.
func (t *Table[T]) entry(op string, item Item, opts []ReadOption) (Entry[T], error) {
	e := Entry[T]{Key: item.Key, Version: item.Version, ExpiresAt: item.ExpiresAt}
	if ro, _ := resolveRead(opts); ro.KeysOnly {
		return e, nil
	}
	value, err := t.decode(item.Value)
	if err != nil {
		return Entry[T]{}, refused(op, item.Key, err)
	}
	e.Value = value
	return e, nil
}

// decode returns the value of stored bytes, or a cause that wraps ErrDecode.
func (t *Table[T]) decode(data []byte) (T, error) {
	value, err := t.codec.Decode(data)
	if err != nil {
		// A codec may itself read the cache. OfKind hides the sentinels of its errors, so that its ErrNotFound is not mistaken for this key's.
		return value, undecoded{base.OfKind(ErrDecode, fmt.Errorf("no %v: %w", reflect.TypeFor[T](), err))}
	}
	return value, nil
}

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
		return 0, refused("update", key, errNilUpdate())
	}
	opts = withSubject(key, opts)
	ran := false
	update := func(tx *Tx) error {
		ran = true
		value, expiry, err := t.modify(tx, key, fn)
		if err != nil {
			return err
		}
		return t.PutTx(tx, key, value, expiry)
	}
	version, err := t.store.Update(ctx, update, opts...)
	if ran || !errors.Is(err, errRemoteTx) { // test the error, not the store's type, which a wrapper would hide
		return version, err
	}
	to, err := resolveTxCall(ctx, update, opts)
	if err != nil {
		return 0, refused("update", key, err)
	}
	return t.compareAndSet(ctx, key, fn, to)
}

func errNilUpdate() error { return invalidf("the update function is nil") }

// withSubject ties the request ID among opts, if there is one, to the key of an update.
func withSubject(key Key, opts []TxOption) []TxOption {
	if to, err := resolveTx(opts); err == nil && !to.RequestID.IsZero() {
		return append(slices.Clip(opts), callopt.Subject(key))
	}
	return opts
}

// modify calls fn with the entry at key, and returns the value and the expiry to store.
func (t *Table[T]) modify(tx *Tx, key Key, fn func(e *Entry[T]) error) (value T, expiry WriteOption, _ error) {
	e, err := t.GetTx(tx, key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return value, nil, err
	}
	e.Key = key
	before := e
	if err := fn(&e); err != nil {
		return value, nil, err
	}
	if before.Version == PendingVersion && e.ExpiresAt.Equal(before.ExpiresAt) { // keep a TTL set earlier in this transaction, which counts from the commit
		return e.Value, KeepTTL(), nil
	}
	return e.Value, ExpiresAt(e.ExpiresAt), nil
}

// txStore adapts a transaction to the Store interface.
type txStore struct{ tx *Tx }

var _ Store = txStore{}

// checkRead validates the options of a read in a transaction, and reports whether they include KeysOnly.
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

// scanWithout is s.RangeScan without the keys for which skipped returns true. skipped may be nil. A table uses it to skip the keys whose
// values are not its own, such as those of locks and loaders.
func scanWithout(ctx context.Context, s Store, r Range, skipped func(Key) bool, opts []ReadOption) iter.Seq2[Item, error] {
	if skipped == nil {
		return s.RangeScan(ctx, r, opts...)
	}
	ro, _ := callopt.ResolveRead(opts) // the store reports invalid options
	ended := func() error {
		if ctx == nil || ctx.Err() == nil { // a transaction ignores ctx
			return nil
		}
		return refused("rangescan", Key{}, base.ContextEndedError(ctx))
	}
	return base.SkipItems(ro.Limit, skipped, ended, func(limit int) iter.Seq2[Item, error] {
		return s.RangeScan(ctx, r, append(slices.Clip(opts), Limit(limit))...)
	})
}

// watchWithout is w.Watch without the events that skipped.Skip or skipped.SkipEvent select. It ignores the other fields of skipped.
func watchWithout(ctx context.Context, w Watcher, r Range, skipped base.EventFilter, opts []ReadOption) iter.Seq2[Event, error] {
	ro, err := callopt.ResolveWatch(opts)
	skipsNothing := skipped.Skip == nil && skipped.SkipEvent == nil
	if skipsNothing || err != nil {
		return w.Watch(ctx, r, opts...)
	}
	return func(yield func(Event, error) bool) {
		filter := base.EventFilter{Yield: yield, Limit: ro.Limit, Skip: skipped.Skip, SkipEvent: skipped.SkipEvent}
		for e, err := range w.Watch(ctx, r, append(slices.Clip(opts), Limit(0))...) {
			if !filter.Pass(e, err, nil) {
				return
			}
		}
	}
}
