package indexes

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

// CheckKey returns an error unless a key is that of a row.
func (t *Table[T]) CheckKey(key base.Key) error {
	if err := key.Validate(); err != nil || t.Has(key) {
		return err
	}
	return fmt.Errorf("%w: the key is outside table %q, whose rows have %v", base.ErrInvalid, t.Name, t.Rows)
}

// Write adds the put or delete of a row to a transaction, with the changes of its entries. After an error it has added nothing.
// It returns the version that the row had. The key must have passed CheckKey.
func (t *Table[T]) Write(tx *Tx, w base.Write) (old base.Version, _ error) {
	b, row, err := t.readForWrite(tx, w.Key)
	if err != nil {
		return 0, err
	}
	if !w.Cond.Holds(row.Version) {
		return 0, tx.WriteAll([]base.Write{w}) // which describes the failure
	}
	if w.Kind == base.WriteDelete && !row.Exists() {
		return 0, nil
	}
	if w.KeepTTL && row.Exists() {
		w.TTL = 0
		w.ExpiresAt = expiryOf(row)
	}
	w.KeepTTL = false
	if w.TTL > 0 {
		tx.FixExpiry(&w)
	}
	writes := append(make([]base.Write, 0, 1+2*len(t.Indexes)), w)
	if b == nil {
		if b, err = t.create(tx); err != nil {
			return 0, err
		}
		writes = append(writes, t.putRecord(b.record))
	}
	if writes, err = t.appendEntryWrites(tx, writes, b, row); err != nil {
		return 0, err
	}
	if t.Faults.WriteEntries != nil {
		t.Faults.WriteEntries(writes[1:])
		writes = writes[:1]
	}
	return row.Version, tx.WriteAll(writes)
}

// readForWrite reads the record and a row. The binding is nil if there is no record.
func (t *Table[T]) readForWrite(tx *Tx, key base.Key) (*binding[T], base.Item, error) {
	if b := t.last.Load(); b != nil && t.Faults.CacheRecord {
		row, err := get(tx, key)
		return b, row, err
	}
	items, err := tx.MultiGet([]base.Key{t.record, key})
	if err != nil {
		return nil, base.Item{}, err
	}
	b, err := t.bindStored(items[0])
	if b != nil {
		err = b.mismatch
	}
	return b, items[1], err
}

// create returns the record for the first write: with all indexes ready if the table has no rows, and otherwise with none.
func (t *Table[T]) create(tx *Tx) (*binding[T], error) {
	r, err := t.firstRecord(tx)
	empty := false
	if err == nil && len(t.Indexes) > 0 {
		empty, err = t.isEmpty(tx)
	}
	if err != nil {
		return nil, err
	}
	if empty {
		for _, index := range t.Indexes {
			r.list(index.Name, index.Unique, ready)
		}
	}
	return t.bind(r, nil), nil
}

// appendEntryWrites appends the changes of entries for writes[0], which replaces row.
func (t *Table[T]) appendEntryWrites(tx *Tx, writes []base.Write, b *binding[T], row base.Item) ([]base.Write, error) {
	w := writes[0]
	added, removed, err := t.changedEntries(b, &w, row)
	if err != nil {
		return nil, err
	}
	stored, err := readAll(tx, appendUniqueKeys(appendUniqueKeys(nil, added), removed))
	if err != nil {
		return nil, err
	}
	for i := range added {
		e := &added[i]
		put, err := t.putEntry(e, w.Key, w.ExpiresAt)
		if err == nil {
			err = t.checkClaim(tx, e, stored[e.key], w.Key)
		}
		if err != nil {
			return nil, err
		}
		writes = append(writes, put)
	}
	// Several builds can give a row more entries than one transaction can delete. It must stay writable, so Repair gets the rest.
	for _, e := range removed {
		owned := !e.index.Unique || t.pointsTo(stored[e.key], w.Key) // before a build or a repair, a duplicate may own it
		if owned && len(writes) < tx.Limits().MaxBatchOps {
			writes = append(writes, deletion(e.key))
		}
	}
	return writes, nil
}

// changedEntries returns the entries that a write must store, and those that the row no longer produces.
func (t *Table[T]) changedEntries(b *binding[T], w *base.Write, row base.Item) (added, removed entries[T], err error) {
	var before, after entries[T]
	if row.Exists() {
		before, _ = t.entriesOf(b.live, w.Key, row.Value) // the entries of a row that does not decode stay, and count for nothing
	}
	if w.Kind == base.WritePut {
		if after, err = t.entriesOf(b.live, w.Key, w.Value); err != nil {
			return nil, nil, base.OfKind(base.ErrInvalid, fmt.Errorf("the codec cannot decode what it has encoded: %v", err))
		}
	}
	if len(before) == 0 {
		return after, nil, nil
	}
	sameExpiry := w.ExpiresAt == expiryOf(row)
	for _, e := range after {
		if !sameExpiry || !before.has(e.key) {
			added = append(added, e)
		}
	}
	for _, e := range before {
		if e.fits() && !after.has(e.key) {
			removed = append(removed, e)
		}
	}
	return added, removed, nil
}

func appendUniqueKeys[T any](keys []base.Key, all entries[T]) []base.Key {
	for _, e := range all {
		if e.index.Unique {
			keys = append(keys, e.key)
		}
	}
	return keys
}
