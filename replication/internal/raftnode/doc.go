// Package raftnode is the raft engine of one node. Node opens dragonboat over the log store,
// the transport and the file system of this module, starts and removes replicas, and changes
// the members of their groups. What is proposed, and which replica may serve a read, is
// decided by package replication.
//
//   - Node, replicas.go, members.go: lifecycle, replicas, membership changes.
//   - StateMachine: the on-disk state machine of a replica, over the store that all shards
//     share. It must not call Node, since dragonboat would deadlock.
//   - timeouts.go, timers.go: election timeouts that follow slow disks, and the probe of the disk.
//   - compaction.go: snapshots and truncation of the raft logs, by size.
//   - hostFS: the vfs of dragonboat for what it keeps beside the log: flag files, snapshots.
//   - logRoute: the log messages and panics of dragonboat, routed to the node they are about.
//
// Invariants:
//
//   - A failed node is silent: its fence trips, the transport drops every message, and calls
//     that would touch the disk block until Close.
//   - A panic of dragonboat fences the node and ends the panicking goroutine, not the process.
//   - No error of storage is returned to dragonboat, which would end the process.
//   - The changes of an entry and its index are in one storage batch. The store has no log of
//     its own: after a crash, entries past the last flush are applied again. A snapshot is
//     recorded only after a flush that covers it.
//   - A replica that has lost votes or acknowledged entries does not start again.
//   - A replica that joins begins without data: leftovers of an earlier one are deleted from
//     the disk before the log has the new one.
//   - A membership change applies only to the configuration that it was planned from.
//
// Start and Remove must not be called concurrently; the caller holds a lock. Close waits for
// every goroutine of the package.
//
// # Lock order
//
// hostFS.mu and logRouter.mu are leaves. The lock of a replica is only tried under electionTimers.mu.
package raftnode
