// Package kvfsm is the state machine of a Raft group and its shards. It decides the effect of each command of package logentry,
// and writes that effect into a storage batch. Nothing else changes a shard.
//
// Invariants:
//
//   - It is deterministic. Applying commands uses no system clock, goroutine or random number, so the same commands in the same
//     order produce the same state and results on every replica. Expiry is decided by the command's timestamp and the group's
//     clock. Only the list of waiters reads the system time, and only a proposer consults that list.
//   - The version of an applied command is max(clock+1, timestamp), and becomes the new clock. So the versions of a group
//     increase strictly, regardless of the proposers' clocks.
//   - A command changes nothing unless all of its checks hold.
//   - An unconditional put without an expiry reads nothing, unless a watch asks for the previous record.
//
// One goroutine at a time applies commands to a GroupMachine. Other goroutines may read its
// counters, its locks and its visible index meanwhile.
package kvfsm
