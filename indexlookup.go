package cache

import (
	"context"
	"errors"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
)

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
		if errors.Is(err, ErrNotFound) { // which is no failure of the transaction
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

// entryOfRow converts a row. One that does not decode gives an entry without a value, and the error.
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
