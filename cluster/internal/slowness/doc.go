// Package slowness detects that this node is much slower than its peers. Raft replaces a leader that is silent. But a leader with
// a bad cable or a worn disk keeps its groups, and slows down the callers on all nodes.
//
// In each round, the node probes two peers with a short and a long message, and measures its own Raft log syncs, disk reads and
// process pauses. A round is late if a measurement exceeds its threshold. A node's score counts its recent late rounds, and a peer
// answers a probe with its own score. A node is slow only if its score is bad while both peers' scores are good. If all nodes
// are equally slow, none is singled out.
//
// Invariants:
//
//   - Missing responses alone never make a node slow. Raft and gossip handle those.
//   - A slow node gives up leadership only while the other nodes that are willing to lead form a majority.
//
// The goroutine of Monitor.Run owns all state, and publishes it in atomics. There are no locks.
package slowness
