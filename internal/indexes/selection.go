package indexes

import (
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Change returns the put that replaces a row. The application provides it, and it may use the transaction.
type Change[T any] func(tx *Tx, row *Row[T]) (base.Write, error)

// selection describes the rows that Claim, UpdateEach or DeleteEach works on: those with a key in one range of an ordered index.
// These calls find the rows outside the transaction that changes them, so that transaction checks each row again.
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

// reopen is like open, for a call that has already scanned the entries of the index listed. It fails if that index was dropped or
// rebuilt since.
func (s *selection[T]) reopen(tx *Tx, listed *liveIndex[T]) (writable[T], error) {
	w, err := s.open(tx)
	if err == nil && (w.index == nil || w.index.prefix != listed.prefix) {
		err = fmt.Errorf("%w: index %q of table %q was dropped or rebuilt during the call; call again", base.ErrIndexNotReady, listed.Name, s.Name)
	}
	return w, err
}

// decode decodes the row in an item, and reports whether it is in the selection. A row that cannot be decoded is not, and has Err set.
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

// recheck is like decode, for a row that an earlier scan has found. Tests can turn its check off with Faults.SkipRecheck.
func (s *selection[T]) recheck(index *liveIndex[T], item base.Item) (row Row[T], selected bool) {
	row, selected = s.decode(index, item)
	trusted := s.Faults.SkipRecheck && item.Exists()
	return row, selected || trusted
}

// undecodable returns the error for a row that has Err set.
func (r *Row[T]) undecodable() error {
	return fmt.Errorf("row %v cannot be read, and may match; rewrite or delete it: %w", r.Item.Key, r.Err)
}

// current returns the item read, or its new state if the transaction has written its key since.
func current(tx *Tx, read base.Item) (base.Item, error) {
	if tx.HasWritten(read.Key) {
		return get(tx, read.Key)
	}
	return read, nil
}
