// Package raftnode is the raft engine of one node. Node runs dragonboat on this module's log store, transport and file system. It
// starts and removes replicas, and changes the membership of their groups. Package replication decides what is proposed, and which
// replica may serve a read. dragonboat calls a raft group a "shard", so names that come from its API use the word in that sense.
//
//   - Node, replicas.go, members.go: lifecycle, replicas, membership changes.
//   - StateMachine: the on-disk state machine of a replica, over the store that all shards
//     share. It must not call Node, since dragonboat would deadlock.
//   - timeouts.go, timers.go: election timeouts that follow slow disks, and the probe of the disk.
//   - compaction.go: snapshots and truncation of the raft logs, by size.
//   - hostFS: the file system for the files that dragonboat keeps outside the log: flag files and snapshots.
//   - logRoute: routes dragonboat's log messages and panics to the node that they concern.
//
// Invariants:
//
//   - A failed node is silent: its fence trips, the transport drops every message, and calls
//     that would touch the disk block until Close.
//   - A panic in dragonboat fences the node and exits the panicking goroutine, not the process.
//   - No storage error is returned to dragonboat, which would terminate the process.
//   - The changes of an entry and its index are written in one storage batch. The store has no
//     write-ahead log of its own: after a crash, the entries since the last flush are applied
//     again. A snapshot is recorded only after a flush that covers it.
//   - A replica that has lost votes or acknowledged entries does not start again.
//   - A replica that joins a group starts without data: what an earlier replica left is deleted
//     from the disk before the new replica is recorded in the log.
//   - A membership change applies only to the configuration that it was planned from.
//
// StartReplica and RemoveReplica must not be called concurrently; the caller holds a lock. Close waits for
// every goroutine of the package.
//
// # Lock order
//
// hostFS.mu and logRouter.mu are leaves. While electionTimers.mu is held, the lock of a replica is taken only with TryLock.
package raftnode
