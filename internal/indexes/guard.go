package indexes

import (
	"context"
	"fmt"
	"iter"

	"github.com/distributedcache/cache/internal/base"
)

// A guard is a setting of each shard that makes it refuse writes of a table's rows that bypass the table, and so its indexes.

// canGuard reports whether the cluster's format supports guards, so that records may use guardedLayout.
func canGuard(tx *Tx) bool { return tx.UsesFormat(base.Format070) }

func (r Rows) putRecord(record *record) base.Write {
	return base.Write{Kind: base.WritePut, Key: r.recordKey(), Value: record.encode()}
}

// guard returns the guard setting that matches a table's record. record is nil if the table has none. An empty Table in the result
// removes the guard.
func (r Rows) guard(record *record) base.TableGuard {
	guard := base.TableGuard{TableRows: base.TableRows(r)}
	if record != nil && record.guarded() {
		guard.Table = record.name
	}
	return guard
}

// storeRecord replaces the record of a table, together with other writes, and sets or removes the guard in the same commit. before
// is nil if there is no readable record, in which case the shards may still have a guard. After an error it has added nothing to
// the transaction.
func (r Rows) storeRecord(tx *Tx, before, after *record, others ...base.Write) error {
	writes := append(others, r.putRecord(after))
	if before != nil && before.layout != after.layout { // drop the checkpoints, because the rows before them must be verified too
		writes = append(writes, deletion(r.checkpointKey(buildJob)), deletion(r.checkpointKey(repairJob)))
	}
	if err := tx.WriteAll(writes); err != nil {
		return err
	}
	mayDiffer := before == nil || before.guarded() != after.guarded()
	if after.layout == guardedLayout && mayDiffer {
		tx.ChangeGuard(r.guard(after))
	}
	return nil
}

// storedTable is the record of a table as it was read, without the program's schema.
type storedTable struct {
	Rows
	version    base.Version
	record     *record // nil if it cannot be read
	unreadable error
}

// storedTableOf decodes a record. It returns false for any other item.
func storedTableOf(item base.Item) (table storedTable, ok bool) {
	if table.Rows, ok = rowsOfRecord(item.Key); ok {
		table.version = item.Version
		table.record, table.unreadable = decodeRecord(item.Value)
	}
	return table, ok
}

// storedTables yields all tables, in the order of their prefixes.
func storedTables(tx *Tx) iter.Seq2[storedTable, error] {
	return decodeTables(tx.RangeScan(base.PrimaryPrefix(recordPrefix), base.ReadOptions{}))
}

func decodeTables(items iter.Seq2[base.Item, error]) iter.Seq2[storedTable, error] {
	return func(yield func(storedTable, error) bool) {
		for item, err := range items {
			if err != nil {
				yield(storedTable{}, err)
				return
			}
			if table, ok := storedTableOf(item); ok && !yield(table, nil) {
				return
			}
		}
	}
}

// tables returns all tables. It scans outside a transaction, so the result need not be a consistent snapshot.
func (s Store) tables(ctx context.Context) (tables []storedTable, _ error) {
	for table, err := range decodeTables(s.Scan(ctx, base.PrimaryPrefix(recordPrefix), base.ReadOptions{})) {
		if err != nil {
			return nil, err
		}
		tables = append(tables, table)
	}
	return tables, nil
}

// describe names the table for a message.
func (t *storedTable) describe() string {
	if t.record == nil {
		return fmt.Sprintf("the table with %v", t.Rows)
	}
	return fmt.Sprintf("table %q with %v", t.record.name, t.Rows)
}

// edit runs fn in a transaction with the current record of a table, unless that is missing or cannot be read.
func (r Rows) edit(ctx context.Context, store Store, fn func(tx *Tx, stored *record) error) error {
	return retry(ctx, func() error {
		return store.Update(ctx, func(tx *Tx) error {
			item, err := get(tx, r.recordKey())
			if err != nil || !item.Exists() {
				return err
			}
			if table, _ := storedTableOf(item); table.record != nil {
				return fn(tx, table.record)
			}
			return nil
		})
	})
}

// editTables calls fn, through Rows.edit, for each table whose record is readable and satisfies selected.
func editTables(ctx context.Context, store Store, selected func(*record) bool, fn func(*Tx, Rows, *record) error) error {
	tables, err := store.tables(ctx)
	for _, table := range tables {
		if table.record == nil || !selected(table.record) {
			continue
		}
		err := table.edit(ctx, store, func(tx *Tx, stored *record) error { return fn(tx, table.Rows, stored) })
		if err != nil {
			return fmt.Errorf("%s: %w", table.describe(), err)
		}
	}
	return err
}

func (r *record) needsGuard() bool { return r.layout == unguardedLayout && r.hasMaintainedIndex() }

// GuardTables adds guards to the tables that were created before base.Format070. The cluster must already use that format. Their
// indexes stay ready, but are marked as unverified.
func GuardTables(ctx context.Context, store Store) error {
	return editTables(ctx, store, (*record).needsGuard, func(tx *Tx, rows Rows, stored *record) error {
		if !stored.needsGuard() {
			return nil
		}
		return rows.storeRecord(tx, stored, stored.edited(true))
	})
}

// Guards returns the guards that the shards should have according to the stored records.
func Guards(ctx context.Context, store Store) (guards []base.TableGuard, _ error) {
	tables, err := store.tables(ctx)
	for _, table := range tables {
		if guard := table.guard(table.record); guard.Table != "" {
			guards = append(guards, guard)
		}
	}
	return guards, err
}

// AfterPromotion makes the records and the guards of a promoted standby agree, before it serves calls. A standby can replay a
// finalized primary without being finalized itself. Its shards then cannot have guards, so its records are changed to say that they
// have none. If the standby was finalized after its shards were opened, the shards get their guards here.
func AfterPromotion(ctx context.Context, store Store) error {
	hasNewLayout := func(r *record) bool { return r.layout == guardedLayout }
	return editTables(ctx, store, hasNewLayout, func(tx *Tx, rows Rows, stored *record) error {
		switch {
		case !canGuard(tx):
			next := stored.edited(false)
			next.unguard()
			return rows.storeRecord(tx, stored, next)
		case stored.guarded() && !tx.HasLocalGuard(base.TableRows(rows)):
			return rows.storeRecord(tx, nil, stored)
		}
		return nil
	})
}
