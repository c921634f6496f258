package indexes

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Change returns the put that replaces a row. It is the program's function, and may use the transaction.
type Change[T any] func(tx *Tx, row *Row[T]) (base.Write, error)

// selection is the rows that have a key in one range of an ordered index, for the calls that change them. These calls find their
// rows outside the transaction that changes them, which therefore checks each row again.
type selection[T any] struct {
	*Table[T]
	store Store
	query Query
}

func (s *selection[T]) keys() base.Range { return s.query.ranges[0] }

// writable is the state of a table in a transaction that changes selected rows.
type writable[T any] struct {
	*binding[T]
	index *liveIndex[T]
}

// open reads the record for a transaction that writes rows. The index is nil if the table has neither a record nor rows.
func (s *selection[T]) open(tx *Tx) (writable[T], error) {
	b, index, err := s.readyBinding(tx, s.query.index, false)
	if err == nil && b != nil {
		err = b.mismatch
	}
	return writable[T]{binding: b, index: index}, err
}

// reopen is open for a call that has read the entries of an index. It fails if that index is gone.
func (s *selection[T]) reopen(tx *Tx, listed *liveIndex[T]) (writable[T], error) {
	w, err := s.open(tx)
	if err == nil && (w.index == nil || w.index.prefix != listed.prefix) {
		err = fmt.Errorf("%w: index %q of table %q was dropped or rebuilt during the call; call again", base.ErrIndexNotReady, listed.Name, s.Name)
	}
	return w, err
}

// decode returns the row of an item, and whether it is selected. A row that does not decode is not, and has Err set.
func (s *selection[T]) decode(index *liveIndex[T], item base.Item) (row Row[T], selected bool) {
	row.Item = item
	if !item.Exists() {
		return row, false
	}
	var keys []base.Key
	if row.Value, row.Err = s.Decode(item.Value); row.Err == nil {
		_, keys, row.Err = index.apply(row.Value)
	}
	return row, row.Err == nil && slices.ContainsFunc(keys, s.keys().Contains)
}

// recheck is decode for a row that was listed before.
func (s *selection[T]) recheck(index *liveIndex[T], item base.Item) (row Row[T], selected bool) {
	row, selected = s.decode(index, item)
	trusted := s.Faults.SkipRecheck && item.Exists()
	return row, selected || trusted
}

// undecodable returns the error for a row that has Err set.
func (r *Row[T]) undecodable() error {
	return fmt.Errorf("row %v cannot be read, and may match; rewrite or delete it: %w", r.Item.Key, r.Err)
}

// current returns an item as it is after the transaction's own writes.
func current(tx *Tx, read base.Item) (base.Item, error) {
	if tx.HasWritten(read.Key) {
		return get(tx, read.Key)
	}
	return read, nil
}
