package indexes

import (
	"errors"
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

// Write adds the put, touch or delete of a row to a transaction, with the changes of its entries. After an error it has added
// nothing. It returns the version that the row had. The key must have passed CheckKey.
func (t *Table[T]) Write(tx *Tx, w base.Write) (old base.Version, _ error) {
	b, row, err := t.readForWrite(tx, &w)
	if err != nil {
		return 0, err
	}
	touchesNothing := w.Kind == base.WriteTouch && !row.Exists()
	if !w.Cond.Holds(row.Version) || touchesNothing {
		return 0, tx.WriteAll([]base.Write{w}) // the transaction reports the failed condition or the missing key
	}
	if w.Kind == base.WriteDelete && !row.Exists() {
		return 0, nil
	}
	if w.Kind == base.WriteDelete && b == nil {
		return row.Version, tx.WriteAll([]base.Write{w})
	}
	if err := t.replace(tx, b, w, row); err != nil {
		return 0, err
	}
	return row.Version, nil
}

// replace is like Write, for a row that the transaction has already read, and whose conditions hold. b is nil if the table has no
// record yet.
func (t *Table[T]) replace(tx *Tx, b *binding[T], w base.Write, row base.Item) (err error) {
	normalizeWrite(tx, &w, row)
	created := b == nil
	if created {
		if b, err = t.create(tx); err != nil {
			return err
		}
	}
	if err := t.checkUnbuiltUniqueIndexes(b, &w, row); err != nil {
		return err
	}
	w.Indexed = b.guarded()
	writes := append(make([]base.Write, 0, 2+2*len(t.Indexes)), w)
	if writes, err = t.appendEntryWrites(tx, writes, b, row); err != nil {
		return err
	}
	if t.Faults.WriteEntries != nil {
		t.Faults.WriteEntries(writes[1:])
		writes = writes[:1]
	}
	if created {
		err = t.storeRecord(tx, nil, b.record, writes...)
	} else {
		err = tx.WriteAll(writes)
	}
	if err == nil && len(b.unlisted) > 0 {
		t.storeDeclarations(tx, b)
	}
	return err
}

// normalizeWrite normalizes a write: it turns a touch into a put of the stored value, and a TTL into an absolute expiry time, which
// the entries then share.
func normalizeWrite(tx *Tx, w *base.Write, row base.Item) {
	if w.Kind == base.WriteTouch {
		w.Kind = base.WritePut
		w.Value = row.Value
	}
	if w.KeepTTL && row.Exists() {
		w.TTL = 0
		w.ExpiresAt = expiryOf(row)
	}
	w.KeepTTL = false
	if w.TTL > 0 {
		tx.FixExpiry(w)
	}
}

// readForWrite reads the table's record and the row of a write. It returns an error if the program's schema does not allow it to
// write. The binding is nil if there is no record.
func (t *Table[T]) readForWrite(tx *Tx, w *base.Write) (*binding[T], base.Item, error) {
	if b := t.last.Load(); b != nil && t.Faults.CacheRecord {
		row, err := get(tx, w.Key)
		return b, row, err
	}
	items, err := tx.MultiGet([]base.Key{t.record, w.Key})
	if err != nil {
		return nil, base.Item{}, err
	}
	b, err := t.bindStored(items[0])
	if b != nil {
		err = b.mismatch
	}
	if err == nil && b != nil && w.Stores() {
		err = t.checkFunctions(tx, b, items[0].Version)
	}
	return b, items[1], err
}

// create returns the record for the first write to a table. If the table is empty, the record lists all indexes as ready. Existing
// rows need a build, so then it lists none. If the table has rows and a unique index, as after an import, create fails: nothing may
// be written before that build.
func (t *Table[T]) create(tx *Tx) (*binding[T], error) {
	r, err := t.firstRecord(tx)
	if err != nil {
		return nil, err
	}
	if t.BuildLater || len(t.Indexes) == 0 {
		return t.bind(r, nil), nil
	}
	switch empty, err := t.isEmpty(tx); {
	case err != nil:
		return nil, err
	case empty:
		for _, index := range t.Indexes {
			r.list(listedIndex{name: index.Name, unique: index.Unique, state: ready})
		}
	case t.hasUniqueIndex():
		return nil, fmt.Errorf("%w: table %q has rows but no indexes, so its unique values cannot be checked; call Build, or set "+
			"Schema.BuildLater while a plain Table still writes the rows", base.ErrIndexNotReady, t.Name)
	}
	return t.bind(r, nil), nil
}

// checkUnbuiltUniqueIndexes refuses a put that gives its row a new value in a unique index that cannot check it yet (see
// listedIndex.refusesNewValues).
func (t *Table[T]) checkUnbuiltUniqueIndexes(b *binding[T], w *base.Write, row base.Item) error {
	if len(b.unbuiltUnique) == 0 || w.Kind != base.WritePut {
		return nil
	}
	after, err := t.entriesOf(b.unbuiltUnique, w.Key, w.Value)
	if err != nil {
		return errNotIndexable(err)
	}
	var before entries[T]
	if row.Exists() {
		before, _ = t.entriesOf(b.unbuiltUnique, w.Key, row.Value) // a row that cannot be decoded has no values
	}
	for _, e := range after {
		if !before.has(e.key) {
			return fmt.Errorf("%w: the unique index %q of table %q cannot check new values until it is built; call Build, or wait for it",
				base.ErrIndexNotReady, e.index.Name, t.Name)
		}
	}
	return nil
}

// appendEntryWrites appends the writes that update the index entries for writes[0], which replaces row.
func (t *Table[T]) appendEntryWrites(tx *Tx, writes []base.Write, b *binding[T], row base.Item) ([]base.Write, error) {
	w := writes[0]
	added, removed, err := t.changedEntries(b, &w, row)
	if err != nil {
		return nil, err
	}
	stored, err := readAll(tx, appendUniqueIndexKeys(appendUniqueIndexKeys(nil, added), removed))
	if err != nil {
		return nil, err
	}
	for i := range added {
		e := &added[i]
		put, err := t.putEntry(e, w.Key, w.ExpiresAt)
		if err == nil {
			err = t.checkUnique(tx, e, stored[e.key], w.Key)
		}
		if err != nil {
			return nil, err
		}
		writes = append(writes, put)
	}
	// After several builds, a row can have more entries than one transaction can delete. The row must stay writable, so the rest
	// are left to Repair.
	for _, e := range removed {
		owned := !e.index.Unique || t.pointsTo(stored[e.key], w.Key) // before a build or a repair, it may point to a duplicate row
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
		before, _ = t.entriesOf(b.live, w.Key, row.Value) // if the old row cannot be decoded, its entries stay as stale ones
	}
	if w.Kind == base.WritePut {
		if after, err = t.entriesOf(b.live, w.Key, w.Value); err != nil {
			return nil, nil, errNotIndexable(err)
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

// errNotIndexable returns the error for a new value on which the codec or an index function has failed.
func errNotIndexable(cause error) error {
	if panicked, ok := errors.AsType[*panicError](cause); ok {
		return base.OfKind(base.ErrInvalid, panicked)
	}
	return base.OfKind(base.ErrInvalid, fmt.Errorf("the codec cannot decode what it has encoded: %v", cause))
}

// appendUniqueIndexKeys appends to keys the key of each entry that belongs to a unique index.
func appendUniqueIndexKeys[T any](keys []base.Key, all entries[T]) []base.Key {
	for _, e := range all {
		if e.index.Unique {
			keys = append(keys, e.key)
		}
	}
	return keys
}
