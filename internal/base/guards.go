package base

import (
	"fmt"
	"strings"
)

// TableRows selects the keys that are the rows of an indexed table, and identifies the table.
type TableRows struct {
	PrimaryPrefix   string
	SecondaryPrefix string
}

// Has reports whether key belongs to a row of the table.
func (r TableRows) Has(key Key) bool {
	return strings.HasPrefix(key.Primary, r.PrimaryPrefix) && strings.HasPrefix(key.Secondary, r.SecondaryPrefix)
}

// Range returns the smallest range that contains all rows. With a secondary prefix, it can contain other keys too.
func (r TableRows) Range() Range { return PrimaryPrefix(r.PrimaryPrefix) }

// TableGuard makes the shards refuse every write that stores a value in the rows of a table, unless it is Write.Indexed.
// Guards need Format070.
type TableGuard struct {
	TableRows
	// Table is the table's name, for error messages. In a command that changes guards, an empty name removes the guard.
	Table string
}

// Limits of guards. All guards must fit one command, which a promotion sends to each shard.
const (
	MaxTables           = 30_000
	MaxTableNameBytes   = 64
	MaxTablePrefixBytes = 200
)

// ChangesTableKey reports whether the write changes the record, a checkpoint or an entry of an indexed table.
func (w *Write) ChangesTableKey() bool { return w.Kind != WriteCheck && TableKeys.Has(w.Key) }

// RemovedRows counts the rows of a guarded table that were removed without their index entries.
type RemovedRows struct {
	Evicted int64
	Deleted int64 // a range deletion counts as one
}

// GuardedError returns the error of a write that a guard has refused. It wraps ErrSchemaMismatch.
func GuardedError(table string) error {
	return fmt.Errorf("%w: the key is a row of the indexed table %q, and this write would bypass its indexes; write it through an "+
		"IndexedTable, or suspend the indexes for a bulk import", ErrSchemaMismatch, table)
}
