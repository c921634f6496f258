package indexes

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Row is a stored row with its decoded value.
type Row[T any] struct {
	Item  base.Item
	Value T
	Err   error // why the value cannot be decoded, or why the index function failed on it
}

// readyIndex returns an index that lookups may use. It returns nil for a table that has neither a record nor rows.
func (t *Table[T]) readyIndex(tx *Tx, name string, unique bool) (*liveIndex[T], error) {
	_, index, err := t.readyBinding(tx, name, unique)
	return index, err
}

// readyBinding is like readyIndex, but also returns the table's record with the program's functions.
func (t *Table[T]) readyBinding(tx *Tx, name string, unique bool) (*binding[T], *liveIndex[T], error) {
	declared := t.declared(name, unique)
	if declared == nil {
		return nil, nil, fmt.Errorf("%w: table %q declares no %s index %.80q; add it to Schema.Indexes", base.ErrInvalid, t.Name, kindName(unique), name)
	}
	item, err := get(tx, t.record)
	if err != nil {
		return nil, nil, err
	}
	b, err := t.bindStored(item)
	if err != nil {
		return nil, nil, err
	}
	if b == nil {
		if empty, err := t.isEmpty(tx); empty || err != nil {
			return nil, nil, err
		}
		return nil, nil, t.notBuilt(name)
	}
	index, listed := b.findLive(declared), b.find(name)
	switch {
	case listed != nil && listed.state == suspended:
		return nil, nil, fmt.Errorf("%w: index %q of table %q is suspended; call Build once the import has ended", base.ErrIndexNotReady, name, t.Name)
	case index == nil:
		return nil, nil, t.notBuilt(name)
	case listed.state == building:
		return nil, nil, fmt.Errorf("%w: the build of index %q of table %q has not finished; wait for it, or call Build to resume it",
			base.ErrIndexNotReady, name, t.Name)
	}
	return b, index, t.checkFunctions(tx, b, item.Version)
}

// Ready returns nil if lookups can use the named indexes, or all declared ones if there are no names.
func (t *Table[T]) Ready(tx *Tx, names []string) error {
	if err := t.CheckNames(names); err != nil {
		return err
	}
	for _, index := range t.Indexes {
		if len(names) > 0 && !slices.Contains(names, index.Name) {
			continue
		}
		if _, err := t.readyIndex(tx, index.Name, index.Unique); err != nil {
			return err
		}
	}
	return nil
}

// CheckNames returns an error unless the schema declares all named indexes.
func (t *Table[T]) CheckNames(names []string) error {
	for _, name := range names {
		if t.declared(name, true) == nil && t.declared(name, false) == nil {
			return fmt.Errorf("%w: table %q declares no index %.80q; add it to Schema.Indexes", base.ErrInvalid, t.Name, name)
		}
	}
	return nil
}

func (t *Table[T]) notBuilt(name string) error {
	return fmt.Errorf("%w: index %q of table %q has not been built, or was dropped or suspended; call Build once every writer declares it",
		base.ErrIndexNotReady, name, t.Name)
}

// Lookup returns the row that has a value in a unique index, or base.ErrNotFound.
func (t *Table[T]) Lookup(tx *Tx, name, value string) (Row[T], error) {
	index, err := t.readyIndex(tx, name, true)
	if err != nil {
		return Row[T]{}, err
	}
	if index == nil {
		return Row[T]{}, base.ErrNotFound
	}
	stored, err := tx.Get(base.K(index.primaryFor(value), ""))
	if err != nil {
		return Row[T]{}, err
	}
	key, ok := t.decodeRow(string(stored.Value))
	if !ok {
		return Row[T]{}, base.ErrNotFound
	}
	var row Row[T]
	if row.Item, err = tx.Get(key); err != nil {
		return Row[T]{}, err
	}
	var values []string
	if row.Value, row.Err = t.Decode(row.Item.Value); row.Err == nil {
		values, _, row.Err = index.apply(row.Value)
	}
	if row.Err != nil || slices.Contains(values, value) || t.Faults.TrustEntries {
		return row, nil
	}
	return Row[T]{}, base.ErrNotFound
}
