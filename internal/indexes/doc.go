// Package indexes maintains the secondary indexes of cache.IndexedTable. Its entries are ordinary keys, so backups and
// standbys carry them like any others. DESIGN.md gives the reasons.
//
// Once an index is ready, each page of a lookup has exactly the rows that a scan with the same filter would have, and a unique
// value has at most one row. Four rules ensure that, and Faults breaks each for the checker in internal/test/harness:
//
//  1. Rows are the truth, and entries are hints. A reader or a claimant of an entry reads its row, and recomputes the keys.
//  2. Entries are written in the transaction of their row.
//  3. Every write reads the table's record, and maintains the indexes that it lists.
//  4. The shards refuse every other write that stores a row, while the record lists such an index.
//
// A Keeper does the background work of a node, on goroutines of its caller. Its locks are leaves, except for the gate of a
// table, which is held during the check of the table's functions. Errors wrap a sentinel of base, and the caller adds the
// operation.
package indexes
