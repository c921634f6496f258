// Package sololog is the log of a node without peers: it orders the transactions
// of all shards in this process and relies on the engine's write-ahead log for
// durability.
//
// Invariants:
//
//   - Versions rise over all shards, also over restarts: a returned version is
//     never assigned again.
//   - A transaction on any shards is one storage batch.
//   - Callers are answered in order, after the fsync if the log is synced.
//
// Lock order: the mutexes of queue, claims and kvfsm.Progress are leaves. No lock but Lineage.mu is held while
// storage is called. The state of the apply loop needs no lock, as no other goroutine uses it.
package sololog
