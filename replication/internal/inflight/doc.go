// Package inflight has what happens to a transaction between its caller and the log that decides it.
//
//   - Admission counts the transactions that wait in a log, refuses those that would be too many or
//     would be answered too late, and lets callers withdraw those that were not started.
//   - Coordinator commits a transaction on several raft groups in two phases. All shards but the anchor
//     prepare: they check their part and lock its keys. Then the anchor checks its own part and decides,
//     which is the commit point; the caller gets the answer, and the other shards apply what they have
//     prepared. Package kvfsm has what the shards do, and why no later step can contradict a decision.
//     The anchor judges its own condition once, when it is asked to decide, and that is the answer.
//   - HotKeys picks another anchor for transactions that write hot keys, and the adds that share their locks.
//     replication/TRANSACTIONS.md describes the whole protocol.
//   - Queue orders transactions that have met on a key. Each node has one for its Updates, and Pipeline lets
//     those build on each other before they commit. Turns reaches another, which one node keeps for the cluster.
//   - RecordGC deletes the commit records that anchors no longer need.
//
// Invariants:
//
//   - A transaction that was admitted is released once: by Answer, Take or Withdraw.
//   - A transaction whose caller has given up before the log took it is never applied, nor is one after
//     an error that says that nothing was applied.
//   - A transaction waits only for younger ones (wait-die), so there is no deadlock.
//
// A Coordinator has no state but that of running attempts. Its goroutines end with the call, but for
// those that Shards.Background runs. All mutexes are leaves, but for that of RecordGC, which comes before
// Tasks.mu.
package inflight
