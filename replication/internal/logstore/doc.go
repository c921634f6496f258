// Package logstore is the raft log of one node: the entries, votes and snapshot records of all its replicas, in one Pebble database,
// called the engine. Store is the log of a running node, and implements dragonboat's log store. Offline reads the log of a stopped
// node. As in dragonboat's API, "shard" means a raft group in this package.
//
// Invariants:
//
//   - When SaveRaftState returns, entries, terms, votes and snapshot records are durable, because raft's responses to other
//     nodes rely on them (Ongaro, Consensus: Bridging Theory and Practice, figure 3.1 and section 3.8). The commit index is
//     volatile state in raft, and etcd's raft does not sync it either (MustSync). It is written together with the term and
//     vote, with a snapshot, at Close, and when it has advanced far. dragonboat reads it back as a lower bound, raised to the
//     index that the data has reached (SetApplied), and learns the rest from the leader. Apart from the commit index, each
//     call is atomic, and survives a crash only if all earlier calls do.
//   - For each replica, the engine holds exactly the entries that raft would read. A suffix that a new leader replaced, and
//     a log that a snapshot replaced, are removed in the batch that replaces them. So the last index need not be stored.
//   - The removal of entries is not synced. It follows a durable snapshot record, so entries that reappear after a crash are
//     superfluous, but not wrong.
//   - After the first failed write or sync, nothing more is written, no sync is retried, and no call returns: an error would
//     make dragonboat terminate the process, and nil would make it continue after a lost write. Calls block until Release.
//     From then on they work on what the engine has in memory, so that the NodeHost can be closed; nothing reaches the disk.
//   - The only errors that calls return are raftio's errors for a missing record, ErrClosed, and those of SetMark and
//     ImportSnapshot.
//   - The store retains no argument, and shares no memory with its results.
//   - Table files have checksums. The engine treats the first invalid bytes in its manifest or newest write-ahead log as the end
//     of that file, as it must after a crash. So Open checks both first, and returns ErrCorrupt. DESIGN.md says what cannot be
//     detected.
//
// # Format of the log
//
// The file FORMAT has one line with the format version and one with its checksum; FORMAT.copy is identical. The subdirectory
// "engine" holds Pebble's files. Numbers in keys are big-endian, and their sizes are given in bytes.
//
//	'b' shard:8 replica:8          bootstrap info
//	'e' shard:8 replica:8 index:8  entry
//	'm'                            mark:8, which detects an outdated copy of the log; optional
//	'n' shard:8 replica:8          record of the newest snapshot
//	's' shard:8 replica:8          hard state: term, vote, commit index
//
// A value is one byte with the version of the record, 1, followed by the record as raftpb marshals it. The file SEAL has the
// length and the hash of the engine's manifest (see internal/diskio).
//
// # Lock order
//
// Store.open (shared), Store.snapshots, Store.loading, Store.replicas, replicaState.mu, Store.sequencing, then the locks
// of the engine. replicaState.mu is held across calls of the engine when entries are removed. reclaimer.mu is a leaf.
// The engine's event listeners run with its locks held, and call only Fence.Trip and the logger.
package logstore
