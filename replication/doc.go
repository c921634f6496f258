// Package replication runs the shards of a node. It orders each shard's commands,
// applies them to the shard's state machine, and serves reads consistent with that
// order.
//
// This package is not a stable API. Applications use package cache.
//
// A [Host] serves every shard, whether or not the node has a replica of it. Package
// internal/node checks limits and permissions before calling it, and package
// cluster decides where replicas are placed.
//
// Commands go through one of two logs. On a standalone node, internal/sololog
// orders them locally and relies on the storage engine's write-ahead log. In a
// cluster, raftLog replicates them to a quorum. See DESIGN.md for details.
//
// # Invariants
//
//   - A write is acknowledged only after it reaches the configured durability.
//   - A cross-shard transaction is applied on all of its shards or none, with a
//     single version.
//   - Every queue is bounded in both length and bytes, and every attempt to reach
//     another node has a timeout.
//
// The invariants of reads are documented in internal/reads.
//
// # Lock order
//
// Acquire raftLog.changing (held while a replica is started or removed), then
// groupLog.mu, then inflight.Tasks.mu. All other locks are leaves. Only
// raftLog.changing and historyRoom.mu may be held while calling storage, Raft or
// another node.
package replication
