package indexes

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// DuplicateError describes a violation of a unique index, and wraps base.ErrDuplicate. It omits the value, which may be personal data.
type DuplicateError struct {
	Table string
	Index string
	Key   base.Key // the row that was refused, or that could not be indexed
	Other base.Key // the row that already has the value
}

// Error names the index and both rows.
func (e *DuplicateError) Error() string {
	return fmt.Sprintf("%v: rows %v and %v of table %q have the same value in index %q; change or delete one of them",
		base.ErrDuplicate, e.Key, e.Other, e.Table, e.Index)
}

// Unwrap returns ErrDuplicate.
func (e *DuplicateError) Unwrap() error { return base.ErrDuplicate }

// entry is an index entry that was computed from a row.
type entry[T any] struct {
	key   base.Key
	index *liveIndex[T]
	value string // the indexed value; only for a unique index
}

// entries is a list of entries, sorted by key and without duplicate keys.
type entries[T any] []entry[T]

func (all entries[T]) has(key base.Key) bool {
	_, found := slices.BinarySearchFunc(all, key, func(e entry[T], key base.Key) int { return e.key.Compare(key) })
	return found
}

func (index *liveIndex[T]) primaryFor(text string) string {
	return hashedPrimary(index.prefix, index.salt, text)
}

// entriesOf returns the entries that a row produces in some indexes. The row is decoded from its stored bytes, so that all
// programs compute the same keys even if the codec loses information.
func (t *Table[T]) entriesOf(indexes []liveIndex[T], row base.Key, data []byte) (entries[T], error) {
	if len(indexes) == 0 {
		return nil, nil
	}
	value, err := t.Decode(data)
	if err != nil {
		return nil, err
	}
	all := make(entries[T], 0, len(indexes))
	encodedRow := t.encodeRow(row)
	for i := range indexes {
		index := &indexes[i]
		values, keys, err := index.apply(value)
		if err != nil {
			return nil, err
		}
		for _, v := range values {
			all = append(all, entry[T]{key: base.K(index.primaryFor(v), ""), index: index, value: v})
		}
		for _, key := range keys {
			all = append(all, entry[T]{key: base.K(index.primaryFor(key.Primary), base.Tuple(key.Secondary)+encodedRow), index: index})
		}
	}
	slices.SortFunc(all, func(a, b entry[T]) int { return a.key.Compare(b.key) })
	return slices.CompactFunc(all, func(a, b entry[T]) bool { return a.key == b.key }), nil
}

func (e *entry[T]) fits() bool { return len(e.key.Secondary) <= base.MaxSecondaryBytes }

// putEntry returns the write that stores an entry of a row.
func (t *Table[T]) putEntry(e *entry[T], row base.Key, expiry base.Version) (base.Write, error) {
	if !e.fits() {
		return base.Write{}, fmt.Errorf("%w: in index %q, the secondary and the row's key take %d bytes together, at most %d are allowed; index a prefix or a hash of long text",
			base.ErrTooLarge, e.index.Name, len(e.key.Secondary), base.MaxSecondaryBytes)
	}
	w := base.Write{Kind: base.WritePut, Key: e.key, ExpiresAt: expiry}
	if e.index.Unique {
		w.Value = []byte(t.encodeRow(row))
	}
	return w, nil
}

// pointsTo reports whether a stored unique entry points to a row.
func (t *Table[T]) pointsTo(stored base.Item, row base.Key) bool {
	return stored.Exists() && string(stored.Value) == t.encodeRow(row)
}

// checkUnique returns an error unless row may take the unique entry e, whose current state is stored. It may if the entry does not
// exist, or if the row that it points to is gone or does not have the value any more.
func (t *Table[T]) checkUnique(tx *Tx, e *entry[T], stored base.Item, row base.Key) error {
	if !stored.Exists() {
		return nil
	}
	other, ok := t.decodeRow(string(stored.Value))
	if !ok || other == row {
		return nil
	}
	duplicate := &DuplicateError{Table: t.Name, Index: e.index.Name, Key: row, Other: other}
	if t.Faults.TrustEntries {
		return duplicate
	}
	item, err := get(tx, other)
	if err != nil || !item.Exists() {
		return err
	}
	var values []string
	value, err := t.Decode(item.Value)
	if err == nil {
		values, _, err = e.index.apply(value)
	}
	if err != nil {
		return fmt.Errorf("row %v may have the same value in index %q; rewrite or delete it: %w", other, e.index.Name, err)
	}
	if slices.Contains(values, e.value) {
		return duplicate
	}
	return nil
}

// readAll reads keys in one request to each node, and returns the items by key.
func readAll(tx *Tx, keys []base.Key) (map[base.Key]base.Item, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	items, err := tx.MultiGet(keys)
	byKey := make(map[base.Key]base.Item, len(items))
	for i := range items {
		byKey[keys[i]] = items[i]
	}
	return byKey, err
}
