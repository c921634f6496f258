package indexes

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Drop makes writers stop maintaining an index, and deletes its entries. It also finishes earlier drops that were interrupted.
func (t *Table[T]) Drop(ctx context.Context, store Store, name string) error {
	return t.Rows.dropIndex(ctx, store, t.Name, name)
}

// DropAll drops all indexes, and then deletes the table's record. It also deletes a record that is unreadable because it was
// overwritten.
func (t *Table[T]) DropAll(ctx context.Context, store Store) error {
	return t.Rows.dropAll(ctx, store, t.Name)
}

// readToChange checks that the caller has the permission MayOperate, and reads the record of a table. It returns nil if there is no
// record.
func (r Rows) readToChange(tx *Tx, table string) (*record, error) {
	if err := tx.MayOperate(); err != nil {
		return nil, err
	}
	item, err := get(tx, r.recordKey())
	if err != nil || !item.Exists() {
		return nil, err
	}
	stored, err := decodeRecord(item.Value)
	if err != nil {
		return nil, err
	}
	return stored, r.checkName(stored, table)
}

func (r Rows) checkName(stored *record, table string) error {
	if stored.name == table {
		return nil
	}
	return fmt.Errorf("%w: the keys with %v belong to table %q, not %q; use that name, or other prefixes", base.ErrSchemaMismatch, r, stored.name, table)
}

func (r Rows) dropIndex(ctx context.Context, store Store, table, name string) error {
	return r.retire(ctx, store, func(tx *Tx) (before, after *record, _ error) {
		stored, err := r.readToChange(tx, table)
		if err != nil {
			return nil, nil, err
		}
		named := func(index listedIndex) bool { return index.name == name }
		if stored == nil || !slices.ContainsFunc(stored.indexes, named) {
			return nil, nil, fmt.Errorf("%w: table %q has no index %.80q", base.ErrNotFound, table, name)
		}
		return stored, withDropped(tx, stored, named), nil
	})
}

func (r Rows) dropAll(ctx context.Context, store Store, table string) error {
	err := r.retire(ctx, store, func(tx *Tx) (before, after *record, _ error) {
		stored, err := r.readToChange(tx, table)
		if err != nil && !errors.Is(err, errMalformed) {
			return nil, nil, err
		}
		if stored == nil { // the index IDs are unknown, so a later Repair has to remove the entries
			return nil, nil, r.deleteRecord(tx)
		}
		return stored, withDropped(tx, stored, func(listedIndex) bool { return true }), nil
	})
	if err != nil {
		return err
	}
	return r.edit(ctx, store, func(tx *Tx, stored *record) error {
		if len(stored.indexes) > 0 { // a build has added an index meanwhile
			return nil
		}
		return tx.WriteAll([]base.Write{deletion(r.recordKey())})
	})
}

// deleteRecord deletes a missing or unreadable record with its checkpoints, and removes any guard of the table.
func (r Rows) deleteRecord(tx *Tx) error {
	err := tx.WriteAll([]base.Write{deletion(r.recordKey()), deletion(r.checkpointKey(buildJob)), deletion(r.checkpointKey(repairJob))})
	if err == nil && canGuard(tx) {
		tx.ChangeGuard(r.guard(nil))
	}
	return err
}

// suspend removes the guard of a table, and deletes the entries of its indexes. The indexes stay in the record, as suspended.
func (r Rows) suspend(ctx context.Context, store Store, table string) error {
	return r.retire(ctx, store, func(tx *Tx) (before, after *record, _ error) {
		if !canGuard(tx) {
			return nil, nil, base.NotFinalized("suspending indexes")
		}
		stored, err := r.readToChange(tx, table)
		if err != nil || stored == nil {
			return nil, nil, err
		}
		after = stored.edited(true)
		after.suspend()
		if len(after.indexes) > maxListed {
			return nil, nil, errTooManyListed(table)
		}
		return stored, after, nil
	})
}

func withDropped(tx *Tx, r *record, selected func(listedIndex) bool) *record {
	r = r.edited(canGuard(tx))
	for i, index := range r.indexes {
		if selected(index) {
			r.indexes[i] = listedIndex{name: index.name, id: index.id, unique: index.unique, state: dropping}
		}
	}
	return r
}

// retire removes indexes. In one transaction, it calls mark, and stores the record after unless that is nil. Then it deletes the
// indexes that have the state dropping in that record.
func (r Rows) retire(ctx context.Context, store Store, mark func(*Tx) (before, after *record, _ error)) error {
	var dropped []indexID
	err := store.Update(ctx, func(tx *Tx) error {
		dropped = nil
		before, after, err := mark(tx)
		if err != nil || after == nil {
			return err
		}
		dropped = after.ids(dropping)
		writes := []base.Write{deletion(r.checkpointKey(repairJob))}
		if len(after.incomplete()) == 0 {
			writes = append(writes, deletion(r.checkpointKey(buildJob)))
		}
		return r.storeRecord(tx, before, after, writes...)
	})
	if err != nil {
		return err
	}
	return r.removeDropped(ctx, store, dropped)
}

// removeDropped deletes the entries of indexes in the state dropping, and then removes these indexes from the record.
func (r Rows) removeDropped(ctx context.Context, store Store, dropped []indexID) error {
	if len(dropped) == 0 {
		return nil
	}
	for _, id := range dropped {
		if err := retry(ctx, func() error { return store.DeleteRange(ctx, base.PrimaryPrefix(r.entryPrefix(id))) }); err != nil {
			return err
		}
	}
	return r.edit(ctx, store, func(tx *Tx, stored *record) error {
		next := stored.edited(canGuard(tx))
		next.indexes = slices.DeleteFunc(next.indexes, func(index listedIndex) bool { return slices.Contains(dropped, index.id) })
		return r.storeRecord(tx, stored, next)
	})
}
