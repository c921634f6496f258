// Package storage is the on-disk store of a node. It keeps the versioned records,
// expiry index and metadata of all shards in one LSM engine (Pebble). It knows
// nothing about commands, peers or users, and callers specify the shard of each
// key.
//
// This package is not a stable API. Applications use package cache.
//
// # Usage
//
// [Open] creates or opens a [Store]. To write, fill a [Batch], call Apply to make
// it visible atomically, call Wait until it is durable, and then call Release. To
// read, use a [Space] for the latest state of one shard, or a [Snapshot] for a
// point-in-time view of all shards. A [Scanner] reads records in key order, one
// page at a time.
//
// # Terms
//
//   - An engine key, or physical key, is a key as Pebble stores it: the shard, the
//     key space (such as records or the expiry index), and the encoded key.
//   - The log is the engine's write-ahead log. Data files, or tables, are its sstables.
//   - L0 is the engine's level 0, which receives flushed memtables. Its overlapping
//     files form sublevels, and a read may have to search each sublevel.
//   - The identity is the file IDENTITY, which names the node, cluster and format.
//
// # Invariants
//
//   - A batch is atomic, including across a crash.
//   - With Synced, a batch has been fsynced when Wait returns nil. With Relaxed and
//     Volatile, a successful Sync makes all previously applied batches durable.
//   - Data that fails its checksum is never returned. The read fails with
//     ErrCorrupt.
//   - A cached read is never older than the result of any completed call, cached or
//     not.
//   - After the first failed write or fsync, the store is fenced: it writes nothing
//     more, and every call returns the cause (see Fenced). The process keeps
//     running.
//   - Every error wraps exactly one sentinel from package base.
//   - Close leaves no goroutines, open files or file locks behind.
//
// # Ownership and concurrency
//
// Batch methods such as Put and Set copy their arguments. Returned keys, values and
// items belong to the caller. A Batch, a Scanner and the iterator returned by
// Values must each be used by one goroutine. Everything else is safe for concurrent
// use.
//
// # Lock order
//
// No lock is held while calling the engine or acquiring another lock, with four
// exceptions:
//
//   - The read cache acquires its own lock while holding stripe.mu.
//   - The scan cache reads the engine, and the writes in flight, during a fill.
//   - The seal file is written while holding the seal's lock.
//   - The engine is flushed while holding Store.flushing.
//
// Engine event listeners run with engine locks held, and may call only Fence.Trip,
// wakeMaintenance and the logger. The gate is not a lock and is reentrant.
//
// See DESIGN.md for the rationale and on-disk formats, and BACKUP.md for the
// formats of backups and shard streams.
package storage
