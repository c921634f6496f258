// Package logstore is the raft log of one node: the entries, votes and snapshot records of all its
// replicas, in one log-structured engine (Pebble). Store is the log of a node that runs, and
// implements the log store of dragonboat. Offline reads the log of a node that does not run.
//
// Invariants:
//
//   - When SaveRaftState returns, entries, terms, votes and snapshot records
//     are durable: raft answers other nodes by them (Ongaro, Consensus: Bridging
//     Theory and Practice, figure 3.1 and section 3.8). The commit index is
//     volatile state there, and etcd's raft does not sync it either (MustSync):
//     it is written with term and vote, with a snapshot, at Close, and when it has
//     gone far ahead. dragonboat reads it back as a lower bound, raised to what
//     the data have (SetApplied), and learns the rest from the leader. What one call
//     saves is there as a whole or not at all, but for that, and never without what
//     was saved before.
//   - Of a replica the engine holds what raft would read and nothing else. A
//     suffix that a new leader replaced, and a log that a snapshot replaced,
//     are removed in the batch that replaces them, so nothing needs to say
//     where the log ends.
//   - Removing entries is not synced. It follows a durable snapshot record, so
//     entries that a crash brings back are superfluous, not wrong.
//   - After the first failed write or sync nothing is written any more, no sync
//     is tried again, and no call returns: dragonboat ends the process on an
//     error, and would go on with a lost write on nil. Calls block until
//     Release. From then on they work on what the engine has in memory, so that
//     the NodeHost can be closed; none of it reaches the disk.
//   - No call returns an error, but for those that say that nothing was saved,
//     a closed store, SetMark and ImportSnapshot.
//   - Nothing that is given is kept and nothing that is returned is shared.
//   - Tables have checksums. The engine takes the first invalid bytes of its manifest and of
//     its newest log for the end of them, as after a crash; Open checks both first, and
//     returns ErrCorrupt. DESIGN.md says what cannot be detected.
//
// # Format of the log
//
// FORMAT has one line with the version of the format and one with its
// checksum; FORMAT.copy is the same. The directory engine belongs to the engine. Numbers in keys are big-endian.
//
//	'b' shard:8 replica:8          bootstrap info
//	'e' shard:8 replica:8 index:8  entry
//	'm'                            mark:8, which dates the log; optional
//	'n' shard:8 replica:8          record of the newest snapshot
//	's' shard:8 replica:8          hard state: term, vote, commit index
//
// A value is one byte with the version of the record, 1, and the record as
// raftpb marshals it. SEAL says how long the manifest of the engine is and what its
// hash is (see internal/diskio).
//
// # Lock order
//
// Store.open (shared), Store.snapshots, Store.loading, Store.replicas, replicaState.mu, Store.sequencing, then the locks
// of the engine, which replicaState.mu is held over when entries are removed. reclaimer.mu is a leaf.
// Listeners of the engine run with its locks held and call only Fence.Trip and the logger.
package logstore
