// Package indexes maintains the secondary indexes of cache.IndexedTable. It uses only transactions, scans and range deletions,
// so replication, backups and standbys know nothing of it. DESIGN.md gives the reasons.
//
// Once an index is ready, each page of a lookup has exactly the rows that a scan with the same filter would have, and a unique
// value has at most one row. Three rules ensure that, and Faults breaks each for the checker in internal/test/harness:
//
//  1. Rows are the truth, and entries are hints. A reader or a claimant of an entry reads its row, and recomputes the keys.
//  2. Entries are written in the transaction of their row.
//  3. Every write reads the table's record, and maintains the indexes that it lists.
//
// The package starts no goroutines and has no locks. Errors wrap a sentinel of base, and the caller adds the operation.
package indexes
