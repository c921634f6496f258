package cache

import (
	"context"
	"errors"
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

// write runs a put, a touch or a delete as a transaction. It returns the version of the commit, and the row's old version. If the call
// is a retry of an applied request ID, the old version is unknown, and write returns the commit's version for both.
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

// indexError converts an error of package indexes to the *Error of the call op. It reports the row's key, never an index entry's.
func indexError(tx *Tx, op string, key Key, err error) error {
	if err == nil {
		return nil
	}
	named := Error{Outcome: OutcomeNotApplied, Err: err}
	if below, ok := err.(*Error); ok { //nolint:errorlint // a wrapped *Error is part of the cause
		named = *below
	}
	named.Op = ""
	named.Key = key
	return node.TxError(tx.Context(), op, key, &named)
}

// renamed attributes the error of an internal transaction to the public call op, and to key unless that is zero.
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

// TablePrefix starts the primaries under which an [IndexedTable] keeps its record and its
// index entries. Eviction skips them, and so does every call with a range that does not lie
// within the prefix. Do not write these keys.
const TablePrefix = base.TablePrefix // "\x00table/"

// Schema declares an [IndexedTable]. All programs that write the table must use the same name
// and prefixes.
type Schema[T any] struct {
	// Name identifies the table in errors and in [Admin.Tables]. It is printable text of up to
	// 64 bytes.
	Name string
	// PrimaryPrefix selects the table's rows by their primary. It is required.
	PrimaryPrefix string
	// SecondaryPrefix also selects them by their secondary, so that several tables can share
	// their primaries. Each prefix has up to 200 bytes, and no key can belong to two tables.
	SecondaryPrefix string
	// Codec encodes the rows, for example [StrictJSON].
	Codec Codec[T]
	// Indexes lists up to 32 indexes with different names.
	Indexes []Index[T]
	// BuildLater is for the rollout that replaces a plain [Table] with an [IndexedTable]. The
	// first write then creates the table without indexes, so that both programs can write until
	// [IndexedTable.Build] is called. Remove it afterward.
	BuildLater bool
}

// Index is a [UniqueIndex] or an [OrderedIndex].
//
// Its function must depend only on the row, must not modify it, and must be safe for
// concurrent use. It gets the row as the codec decodes it. A stored row on which it panics counts
// as one that cannot be decoded, and a write of such a value returns [ErrInvalid].
//
// If the function changes, give the index a new name. Each node compares the function with 256
// rows before its first use, and returns [ErrSchemaMismatch] if one of them lacks its entry.
type Index[T any] interface {
	declaration() indexes.Index[T]
}

// UniqueIndex allows at most one row for each value. [IndexedTable.Lookup] finds that row.
type UniqueIndex[T any] struct {
	// Name is printable text of up to 64 bytes.
	Name string
	// Values returns the values of a row, which can have any length. The empty string is a
	// value too, so return nil to leave a row out. Use [Tuple] to combine fields.
	Values func(T) []string
}

// OrderedIndex sorts rows by keys that they produce. [IndexedTable.Find] lists the rows for a
// range of these keys.
type OrderedIndex[T any] struct {
	// Name is printable text of up to 64 bytes.
	Name string
	// Keys returns the keys of a row in the index, or nil to leave it out. The primary groups
	// rows, and the secondary orders a group. Rows with equal keys are ordered by their own keys.
	//
	// A primary can have any length, and its group is stored on one shard. The secondary and the
	// row's key without the table's prefixes must together fit [MaxSecondaryBytes], less 4 bytes.
	// The bytes 0 and 1 can count twice.
	Keys func(T) []Key
}

func (u UniqueIndex[T]) declaration() indexes.Index[T] {
	return indexes.Index[T]{Name: u.Name, Unique: true, Values: u.Values}
}

func (o OrderedIndex[T]) declaration() indexes.Index[T] {
	return indexes.Index[T]{Name: o.Name, Keys: o.Keys}
}

// resolve converts the schema to the form that package indexes uses.
func (s *Schema[T]) resolve() indexes.Schema[T] {
	resolved := indexes.Schema[T]{
		Name:    s.Name,
		Rows:    indexes.Rows{PrimaryPrefix: s.PrimaryPrefix, SecondaryPrefix: s.SecondaryPrefix},
		Indexes: make([]indexes.Index[T], len(s.Indexes)),

		BuildLater: s.BuildLater,
	}
	if s.Codec != nil {
		resolved.Decode = NewTable(nil, s.Codec).decode
	}
	for i, index := range s.Indexes {
		if index != nil {
			resolved.Indexes[i] = index.declaration()
		}
	}
	return resolved
}

// Match is a row that [IndexedTable.Find] or [IndexedTable.FindAny] has found.
type Match[T any] struct {
	Entry[T]
	IndexKey Key // the key in the index by which the row was found

	position indexes.Position
}

// Cursor returns a cursor that [From] uses to resume the same call after this match, in either
// direction. It is valid for the same index and primary, or list of ranges, until the index is dropped. It is
// URL-safe but not encrypted, and reveals the row's key and IndexKey.Secondary.
func (m Match[T]) Cursor() string { return m.position.Cursor() }

// Lookup returns the row that has value in a unique index, or [ErrNotFound]. It returns
// [ErrIndexNotReady] unless the index has been built, and [ErrInvalid] unless the schema
// declares it. The read is linearizable. Lookup accepts [KeysOnly].
func (t *IndexedTable[T]) Lookup(ctx context.Context, index UniqueIndex[T], value string, opts ...ReadOption) (Entry[T], error) {
	ro, err := resolveGet(opts)
	if err == nil && ro.Stale {
		err = errStaleIndex()
	}
	if err != nil {
		return Entry[T]{}, refused("lookup", Key{}, err)
	}
	var row indexes.Row[T]
	err = t.rows.store.View(ctx, func(tx *Tx) (err error) {
		row, err = t.indexes.Lookup(tx.tx, index.Name, value)
		if errors.Is(err, ErrNotFound) { // a missing row is not a failure of the transaction; it is reported below
			return nil
		}
		return indexError(tx, "lookup", Key{}, err)
	})
	switch {
	case err != nil:
		return Entry[T]{}, renamed("lookup", Key{}, err)
	case !row.Item.Exists():
		return Entry[T]{}, refused("lookup", Key{}, ErrNotFound)
	}
	return entryOfRow("lookup", &row, ro.KeysOnly)
}

// Ready returns nil if lookups can use the named indexes, or all declared indexes if there are no
// names. It returns [ErrIndexNotReady] for one that has not been built, [ErrSchemaMismatch] if
// an index function differs from the one that built its index, and [ErrInvalid] for a name that
// the schema lacks. In a cache without the table, it returns nil.
//
// Use it in a readiness probe. Leave a new index out until it is built, because its build has to
// wait for the end of the rollout.
func (t *IndexedTable[T]) Ready(ctx context.Context, indexes ...string) error {
	err := t.rows.store.View(ctx, func(tx *Tx) error {
		return indexError(tx, "ready", Key{}, t.indexes.Ready(tx.tx, indexes))
	})
	return renamed("ready", Key{}, err)
}

// Find returns an iterator over the rows whose keys in an ordered index lie in r, in the order
// of those keys. r must lie within one primary: use [Primary], with Prefix or Between if needed.
// A row is yielded once for each of its keys in r. Find accepts [Limit], [Reverse], [KeysOnly],
// and [From] with the cursor of a [Match].
//
// Find reads pages of up to 256 rows or about 4 MiB, each from one snapshot. The loop may change
// the rows that it gets: Find does not yield a row again at its new key. For that it keeps about
// 30 bytes for each row until the loop ends. A row that is inserted during the loop, or whose key
// changes before the loop reaches it, may be left out. To read all pages from one snapshot, use
// [IndexedTable.In].
//
// Inside a transaction, Find sees the transaction's writes from before the loop and none that the
// loop makes, as [Tx.RangeScan] does.
//
// A row that cannot be decoded yields [ErrDecode] with its key and cursor, and the loop may
// continue. Any other error ends it. See [IndexedTable.Lookup] for those of the index.
func (t *IndexedTable[T]) Find(ctx context.Context, index OrderedIndex[T], r Range, opts ...ReadOption) iter.Seq2[Match[T], error] {
	return t.find(ctx, "find", opts, func(ro base.ReadOptions) (indexes.Query, error) { return indexes.NewQuery(index.Name, r, ro) })
}

// FindAny is [IndexedTable.Find] for up to 64 ranges, such as the rows of several statuses. It
// merges them by IndexKey.Secondary, then by the row's key, and then by their order in the list.
// [Reverse] gives exactly the opposite order. One cursor resumes all ranges.
//
// FindAny yields [ErrInvalid] if two ranges overlap, and for the cursor of another list.
func (t *IndexedTable[T]) FindAny(ctx context.Context, index OrderedIndex[T], ranges []Range, opts ...ReadOption) iter.Seq2[Match[T], error] {
	return t.find(ctx, "findany", opts, func(ro base.ReadOptions) (indexes.Query, error) {
		return indexes.NewMergedQuery(index.Name, ranges, ro)
	})
}

// Count returns the number of matches that [IndexedTable.Find] would yield, in one snapshot. It
// reads each row, so it takes time in proportion to the result. It returns [ErrDecode] if a row
// cannot be decoded.
func (t *IndexedTable[T]) Count(ctx context.Context, index OrderedIndex[T], r Range) (int64, error) {
	query, err := indexes.NewQuery(index.Name, r, base.ReadOptions{})
	if err != nil {
		return 0, refused("count", Key{}, err)
	}
	var count int64
	err = t.rows.store.View(ctx, func(tx *Tx) (err error) {
		count, err = t.indexes.Count(tx.tx, query)
		return indexError(tx, "count", Key{}, err)
	})
	if err != nil {
		return 0, renamed("count", Key{}, err)
	}
	return count, nil
}

// find is Find or FindAny.
func (t *IndexedTable[T]) find(ctx context.Context, op string, opts []ReadOption, newQuery func(base.ReadOptions) (indexes.Query, error)) iter.Seq2[Match[T], error] {
	var query indexes.Query
	ro, invalid := resolveScan(opts)
	switch {
	case invalid != nil:
	case ro.Stale:
		invalid = errStaleIndex()
	default:
		query, invalid = newQuery(ro)
	}
	return func(yield func(Match[T], error) bool) {
		if invalid != nil {
			yield(Match[T]{}, refused(op, Key{}, invalid))
			return
		}
		for found, err := range t.matches(ctx, op, query) {
			m := Match[T]{IndexKey: found.IndexKey, position: found.Position}
			if err == nil {
				m.Entry, err = entryOfRow(op, &found.Row, ro.KeysOnly)
			}
			if !yield(m, err) {
				return
			}
		}
	}
}

// matches runs a query in the table's transaction, or else page by page.
func (t *IndexedTable[T]) matches(ctx context.Context, op string, query indexes.Query) iter.Seq2[indexes.Match[T], error] {
	return func(yield func(indexes.Match[T], error) bool) {
		if s, inTx := t.rows.store.(txStore); inTx {
			for m, err := range t.indexes.Find(s.tx.tx, query) {
				if !yield(m, indexError(s.tx, op, Key{}, err)) {
					return
				}
			}
			return
		}
		for m, err := range t.indexes.FindInPages(ctx, jobStore(t.rows.store, op), query) {
			if !yield(m, renamed(op, Key{}, err)) {
				return
			}
		}
	}
}

// entryOfRow converts a row to an Entry. For a row that could not be decoded, it returns an entry without a value, and the error.
func entryOfRow[T any](op string, row *indexes.Row[T], keysOnly bool) (Entry[T], error) {
	e := Entry[T]{Key: row.Item.Key, Version: row.Item.Version, ExpiresAt: row.Item.ExpiresAt}
	if row.Err != nil {
		return e, refused(op, e.Key, row.Err)
	}
	if !keysOnly {
		e.Value = row.Value
	}
	return e, nil
}

func errStaleIndex() error {
	return invalidf("Stale does not apply to an index, which is read in a transaction")
}
