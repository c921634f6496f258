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
	return t.drop(ctx, store, func(tx *Tx) (*record, error) {
		b, err := t.readRecord(tx)
		if err != nil {
			return nil, err
		}
		named := func(index listedIndex) bool { return index.name == name }
		if b == nil || !slices.ContainsFunc(b.indexes, named) {
			return nil, fmt.Errorf("%w: table %q has no index %.80q", base.ErrNotFound, t.Name, name)
		}
		return withDropped(b.record, named), nil
	})
}

// DropAll drops all indexes, and then deletes the table's record. A record that it cannot read goes too.
func (t *Table[T]) DropAll(ctx context.Context, store Store) error {
	err := t.drop(ctx, store, func(tx *Tx) (*record, error) {
		item, err := get(tx, t.record)
		if err != nil || !item.Exists() {
			return nil, err
		}
		if _, err := decodeRecord(item.Value); errors.Is(err, errMalformed) {
			return newRecord(t.Name), nil // Repair removes the entries of unknown indexes
		}
		b, err := t.bindStored(item)
		if err != nil {
			return nil, err
		}
		return withDropped(b.record, func(listedIndex) bool { return true }), nil
	})
	if err != nil {
		return err
	}
	return t.change(ctx, store, func(r *record) base.Write {
		if len(r.indexes) > 0 { // a build has begun since
			return t.putRecord(r)
		}
		return deletion(t.record)
	})
}

func withDropped(r *record, selected func(listedIndex) bool) *record {
	r = r.clone()
	for i := range r.indexes {
		if selected(r.indexes[i]) {
			r.indexes[i].state = dropping
		}
	}
	return r
}

// drop stores the record that mark returns, unless that is nil, and removes the indexes that are dropping in it.
func (t *Table[T]) drop(ctx context.Context, store Store, mark func(*Tx) (*record, error)) error {
	var dropped []indexID
	err := store.Update(ctx, func(tx *Tx) error {
		dropped = nil
		r, err := mark(tx)
		if err != nil || r == nil {
			return err
		}
		dropped = r.ids(dropping)
		writes := []base.Write{t.putRecord(r), deletion(t.checkpointKey(repairJob))}
		if len(r.ids(building)) == 0 {
			writes = append(writes, deletion(t.checkpointKey(buildJob)))
		}
		return tx.WriteAll(writes)
	})
	if err != nil {
		return err
	}
	for _, id := range dropped {
		if err := retry(ctx, func() error { return store.DeleteRange(ctx, base.PrimaryPrefix(t.entryPrefix(id))) }); err != nil {
			return err
		}
	}
	return t.change(ctx, store, func(r *record) base.Write {
		r.indexes = slices.DeleteFunc(r.indexes, func(index listedIndex) bool { return slices.Contains(dropped, index.id) })
		return t.putRecord(r)
	})
}

// change makes the write that fn returns for a copy of the record, if there is a record.
func (t *Table[T]) change(ctx context.Context, store Store, fn func(*record) base.Write) error {
	return retry(ctx, func() error {
		return store.Update(ctx, func(tx *Tx) error {
			b, err := t.readRecord(tx)
			if err != nil || b == nil {
				return err
			}
			return tx.WriteAll([]base.Write{fn(b.clone())})
		})
	})
}
