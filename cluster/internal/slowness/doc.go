// Package slowness finds out whether this node is much slower than its peers. Raft replaces a leader that is silent. A leader with
// a bad cable or a worn disk keeps its groups, and slows down the callers of all nodes.
//
// In each round the node probes two peers with a short and a long message, and looks at the syncs of its raft log, its reads and its
// pauses. The answer to a probe is the score of the peer. The node is slow if its score is bad and those of the peers are good, so
// no node is slow where all are.
//
// Invariants:
//
//   - Silence alone makes no node slow: raft and gossip deal with that.
//   - A slow node yields only while the other nodes that would lead are a majority.
//
// The goroutine of Monitor.Run owns all state, and publishes it in atomics. There are no locks.
package slowness
