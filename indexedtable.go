package cache

import (
	"context"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/indexes"
	"github.com/distributedcache/cache/internal/node"
)

// IndexedTable is a [Table] with unique and ordered indexes. Each write changes its row and the
// indexes in one transaction. It is safe for concurrent use.
//
// A new table's indexes are ready with its first write. To add an index to existing rows,
// declare it in every program that writes the table, and then call [IndexedTable.Build]. Until
// then it is neither maintained nor enforced.
//
// While the table has an index, every other write that stores a row fails with
// [ErrSchemaMismatch], such as [Cache.Put], [Cache.Touch] or an import. Rows may still expire, be
// evicted, or be deleted by any call. For a bulk import, see [Admin.SuspendIndexes].
//
// A [Session] needs its permissions on all keys with the table's primary prefix, and [MayRead]
// for writes too. Writes return [ErrUnavailable] until an upgrade from 0.5.0 is finalized, and
// other writes are refused only once the upgrade from 0.6.0 is.
type IndexedTable[T any] struct {
	rows    *Table[T]
	indexes *indexes.Table[T]
}

// NewIndexedTable returns the table that a schema declares in s. It neither reads nor writes.
// It returns [ErrInvalid] for a [Remote] store, which has no transactions, and for an invalid
// schema, with all its problems.
func NewIndexedTable[T any](s Store, schema Schema[T]) (*IndexedTable[T], error) {
	table, err := indexes.New(schema.resolve())
	switch s.(type) {
	case nil:
		err = invalidf("the store is nil")
	case remoteStore:
		err = invalidf("an indexed table needs transactions, which a remote store lacks; open the cache in this process")
	}
	if err != nil {
		return nil, refused("newindexedtable", Key{}, err)
	}
	return &IndexedTable[T]{rows: NewTable(s, schema.Codec), indexes: table}, nil
}

// In returns a view of the table that reads and writes through tx. See [Table.In]. A write
// that fails leaves nothing in tx.
func (t *IndexedTable[T]) In(tx *Tx) *IndexedTable[T] {
	return &IndexedTable[T]{rows: t.rows.In(tx), indexes: t.indexes}
}

// Get returns the row at key, or [ErrNotFound]. See [Table.Get]. Like all calls with keys, it
// returns [ErrInvalid] for a key outside the table's prefixes.
func (t *IndexedTable[T]) Get(ctx context.Context, key Key, opts ...ReadOption) (Entry[T], error) {
	if err := t.indexes.CheckKey(key); err != nil {
		return Entry[T]{}, refused("get", key, err)
	}
	return t.rows.Get(ctx, key, opts...)
}

// MultiGet returns one entry per key, in the order of keys. See [Table.MultiGet].
func (t *IndexedTable[T]) MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Entry[T], error) {
	for _, key := range keys {
		if err := t.indexes.CheckKey(key); err != nil {
			return nil, refused("multiget", key, err)
		}
	}
	return t.rows.MultiGet(ctx, keys, opts...)
}

// RangeScan returns an iterator over the table's rows in r. It skips all other keys, so [All]
// lists the whole table. See [Table.RangeScan].
func (t *IndexedTable[T]) RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Entry[T], error] {
	r, foreign := t.indexes.Narrow(r)
	if foreign != nil {
		opts = append(slices.Clip(opts), callopt.SecondaryPrefix(t.indexes.SecondaryPrefix))
	}
	return t.rows.scan(ctx, r, foreign, opts)
}

// Watch returns an iterator over the changes to the table's rows in r. See [Table.Watch].
func (t *IndexedTable[T]) Watch(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[EntryEvent[T], error] {
	r, foreign := t.indexes.Narrow(r)
	if foreign == nil {
		return t.rows.watch(ctx, r, base.EventFilter{}, opts)
	}
	return t.rows.watch(ctx, r, base.EventFilter{SkipEvent: t.indexes.IsForeign}, opts)
}

// Put stores value at key, updates the indexes, and returns the new version. It accepts the
// options of [Cache.Put]. A [TTL] counts from the call instead of from the commit.
//
// Put returns [ErrDuplicate] if another row has one of the values in a unique index, and
// [ErrSchemaMismatch] if the table has an index that this program does not declare. After an
// import, it returns [ErrIndexNotReady] for a new unique value until [IndexedTable.Build] has
// finished. Each index entry that it changes counts toward [LimitOptions].MaxBatchOps.
//
// Put is a transaction, so it can fail with [ErrConflict], and a request ID is retained only if
// the write is applied.
func (t *IndexedTable[T]) Put(ctx context.Context, key Key, value T, opts ...WriteOption) (Version, error) {
	data, err := t.rows.encode(value)
	if err != nil {
		return 0, refused("put", key, err)
	}
	version, _, err := t.write(ctx, "put", base.Write{Kind: base.WritePut, Key: key, Value: data}, opts)
	return version, err
}

// Touch changes the expiry of the row at key and of its index entries, and returns the new
// version. It accepts the options of [Cache.Touch], and returns [ErrNotFound] if there is no row.
// See [IndexedTable.Put] for the other errors.
func (t *IndexedTable[T]) Touch(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	version, _, err := t.write(ctx, "touch", base.Write{Kind: base.WriteTouch, Key: key}, opts)
	return version, err
}

// Delete removes the row at key with its index entries, and returns the version it had. It
// accepts the options of [Cache.Delete]. A retry with a request ID returns the version of the
// deletion instead, or 0 if there was no row.
func (t *IndexedTable[T]) Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	_, old, err := t.write(ctx, "delete", base.Write{Kind: base.WriteDelete, Key: key}, opts)
	return old, err
}

// write runs a put, a touch or a delete as a transaction. It returns the version of the commit, and the one that the row had. After a
// retry, the second is unknown and equals the first.
func (t *IndexedTable[T]) write(ctx context.Context, op string, w base.Write, opts []WriteOption) (version, old Version, _ error) {
	id, err := resolveWrite(&w, opts)
	if err == nil {
		err = t.indexes.CheckKey(w.Key)
	}
	if err != nil {
		return 0, 0, refused(op, w.Key, err)
	}
	var txOpts []TxOption
	repeated := false
	if !id.IsZero() {
		txOpts = []TxOption{WithRequestID(id), callopt.Asked(w), Repeated(&repeated)}
	}
	version, err = t.rows.store.Update(ctx, func(tx *Tx) (err error) {
		old, err = t.indexes.Write(tx.tx, w)
		return indexError(tx, op, w.Key, err)
	}, txOpts...)
	switch {
	case err != nil:
		return 0, 0, renamed(op, w.Key, err)
	case repeated:
		return version, version, nil
	}
	return version, old, nil
}

// Update performs an atomic read-modify-write of the row at key, and updates the indexes. See
// [Table.Update] for fn and the options, and [IndexedTable.Put] for the errors.
func (t *IndexedTable[T]) Update(ctx context.Context, key Key, fn func(e *Entry[T]) error, opts ...TxOption) (Version, error) {
	if err := t.indexes.CheckKey(key); err != nil {
		return 0, refused("update", key, err)
	}
	if fn == nil {
		return 0, refused("update", key, errNilUpdate())
	}
	return t.rows.store.Update(ctx, func(tx *Tx) error {
		value, expiry, err := t.rows.modify(tx, key, fn)
		if err == nil {
			_, err = t.In(tx).Put(ctx, key, value, expiry)
		}
		return err
	}, withSubject(key, opts)...)
}

// indexError turns an error of package indexes into that of a call. The key is that of the row, never that of an entry.
func indexError(tx *Tx, op string, key Key, err error) error {
	if err == nil {
		return nil
	}
	named := Error{Outcome: OutcomeNotApplied, Err: err}
	if below, ok := err.(*Error); ok { //nolint:errorlint // one wrapped deeper is part of the cause
		named = *below
	}
	named.Op = ""
	named.Key = key
	return node.TxError(tx.Context(), op, key, &named)
}

// renamed gives the error of a transaction the name of the call that it stands for.
func renamed(op string, key Key, err error) error {
	below, ok := err.(*Error) //nolint:errorlint // a wrapper's own error stays as it is
	if !ok {
		return err
	}
	named := *below
	named.Op = op
	if !key.IsZero() {
		named.Key = key
	}
	return &named
}
