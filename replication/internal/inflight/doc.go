// Package inflight manages a transaction on its way from the caller to the log that decides it.
//
//   - Admission counts the transactions that wait in a log. It refuses new ones if there are too many or if they would miss their
//     deadline, and lets callers withdraw those that the log has not started.
//   - Coordinator commits a transaction on several Raft groups in two phases. All shards except the anchor prepare: they check
//     their part and lock its keys. Then the anchor checks its own part and decides, which is the commit point. The caller gets
//     the result, and the other shards apply what they have prepared. The anchor evaluates its own conditions only once, in the
//     decision, and that result is final. Package kvfsm implements the shards' side, and explains why no later step can
//     contradict a decision.
//   - HotKeys picks a different anchor for transactions that write hot keys, and selects the adds that share their locks.
//     replication/TRANSACTIONS.md describes the whole protocol.
//   - Queue orders transactions that have conflicted on a key. Each node has a Queue for its Updates, and Pipeline lets those
//     Updates build on each other before they commit. One node keeps a second Queue for the whole cluster, whose client is Turns.
//   - RecordGC deletes the commit records that anchors no longer need.
//
// Invariants:
//
//   - An admitted transaction is released exactly once: by Answer, Take, ReleaseIfAbandoned or Withdraw.
//   - A transaction is never applied if its caller gave up before the log took it, or if an error said that it was not applied.
//   - A transaction that holds locks waits only for younger ones (wait-die), so there is no deadlock.
//
// A Coordinator has no state other than that of its running attempts. Its goroutines end with the call, except for those that
// Shards.Background runs. All mutexes are leaves, except that RecordGC.mu is acquired before Tasks.mu.
package inflight
