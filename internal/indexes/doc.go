// Package indexes maintains the secondary indexes of cache.IndexedTable. Its entries are ordinary keys, so backups and
// standbys carry them like any others. DESIGN.md gives the reasons.
//
// Terms:
//
//   - A row is an item of the table. It produces the entries that the program's index functions compute from its value.
//   - An entry is a key of an index that points to a row. It is stale if that row is gone or does not produce it.
//   - The record of a table is a key that lists the table's indexes and their states. An index is listed if it is in the record,
//     and declared if it is in the program's Schema.
//   - The guard of a table makes each shard refuse writes of rows that bypass the table.
//   - A job is a call that works in many small transactions, called steps, such as Build or Repair.
//
// Once an index is ready, each page of a lookup has exactly the rows that a scan with the same filter would have, and a unique
// value has at most one row. Four rules ensure that. Faults can break each of them, to test the checker in internal/test/harness:
//
//  1. Rows are the truth, and entries are hints. Before a lookup or a writer relies on an entry, it reads the entry's row and
//     recomputes the row's keys.
//  2. Entries are written in the transaction of their row.
//  3. Every write reads the table's record, and maintains the indexes that it lists.
//  4. While the record lists an index that is building or ready, the shards refuse every other write that stores a row.
//
// A Keeper does the background work of a node, on its caller's goroutines. Its locks are leaves, except for tableState.gate, which is
// held while the table's index functions are checked. Errors wrap a sentinel of package base, and the caller adds the operation.
package indexes
