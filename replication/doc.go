// Package replication runs the shards of a node: it orders the commands of each shard, applies them
// to the shard's state machine, and serves reads that are consistent with them.
//
// A Host knows every shard, whether or not this node has a replica of it. Above it, internal/node
// checks limits and permissions, and cluster decides which replicas there are. Below it is a log:
// internal/sololog orders commands on this node and relies on the engine's write-ahead log, raftLog
// has a majority of the replicas agree. DESIGN.md describes the parts.
//
// Invariants:
//
//   - A write is answered after it is as durable as was promised.
//   - A transaction on several shards is applied on all or on none, with one version.
//   - Every queue is bounded in number and in bytes, and each attempt to reach another node in time.
//
// Those of reads are in internal/reads.
//
// Lock order: raftLog.changing (held while a replica starts or is removed) comes first, then
// groupLog.mu, then inflight.Tasks.mu. All others are leaves. But for changing and historyRoom.mu, no lock is held
// while storage, raft or another node is called.
package replication
