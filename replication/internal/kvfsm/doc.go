// Package kvfsm is the state machine of a raft group, and of the shards whose log it is. It decides
// what each command of package logentry does, and writes that into a storage batch. Nothing else changes a shard.
//
// Invariants:
//
//   - Deterministic. It has no clock, no goroutine and no random numbers: the
//     same commands in the same order give the same state and results on every
//     replica. Whether a key has expired is decided by the stamp of the
//     command and the clock of the group. Only the list of waiters reads the
//     time, and only a proposer consults that list.
//   - The version of an applied command is max(clock+1, stamp), and becomes
//     the clock. So versions of a group rise strictly, whatever the clocks of
//     the proposers do.
//   - A command changes nothing unless all of its checks hold.
//   - A blind put reads nothing.
//
// One goroutine at a time applies commands to a GroupMachine. Other goroutines may read its
// counters, its locks and its visible index meanwhile.
package kvfsm
