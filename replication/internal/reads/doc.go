// Package reads serves linearizable reads from this node's replicas, from those of other nodes, or from both together. A Reader
// decides for each shard which node serves it. A View is a snapshot of the local replicas, on which scans and transactions run. A
// Node runs the read rounds that confirm that the local replicas are current.
//
// # Reads
//
//   - Data that was read from a local replica is valid only if Shard.Replica returns the same pointer
//     before the read barrier and after the read. Otherwise the read is repeated, perhaps on another node.
//   - A View shows each shard at one moment, including the writes of committed transactions that the
//     shard has not applied yet.
//   - A read never returns what a power failure could still undo: if the value, or its removal, comes
//     from a write that is not yet durable, the read waits for that write, unless it is a stale read.
//   - A scan's read-ahead is bounded in total, however many shards it covers and however long it is,
//     and no storage iterator is open while an item is yielded.
//
// # Read rounds
//
// A read of a shard first waits for a read round, also called a read barrier. A round proves that the local replica has applied
// everything that was acknowledged anywhere before the round began.
//
// The proof is that of raft's ReadIndex (Ongaro's dissertation, section 6.4). If a leader learns, after the round began, that a
// majority has not voted in a later term, then it was the only leader when the round began. Raft collects these acknowledgements
// with heartbeats, one for each group, which queue behind disk writes. Here one request to each other node asks about all groups
// that have readers. The log store answers it, because it knows the newest vote of each replica before that vote leaves the node.
//
// The commit index comes from the transport, which sees every commit index that the leader sends. A follower can serve only entries
// that its leader has reported as committed, so the leader waits until it has itself applied the highest index that it has sent.
// Entries of earlier terms are covered by running raft's ReadIndex once in each term (see leaderTerm).
//
// A follower asks its leader which entry it has to apply, and reports in which term it last voted. With three voters, the two are
// a majority, so the leader need not ask another node. For its own reads, a leader asks as many voters as it needs, and the others
// only if those are slow. To answer a follower, a leader asks only voters, which answer at once, so nodes never wait in a cycle.
//
// Reads are 1.2 to 1.5 times as fast as with raft's ReadIndex for every round. The gain is largest during disk writes.
//
// If anything is in doubt (an error, a slow node, a term that has ended), the round falls back to raft's ReadIndex.
//
// # Quorum gets
//
// A node without a replica collects the same proof itself, in one round trip: it asks the leader for the value and, at the same time,
// enough other voters for their votes. Both happen after the get began. See transport.Client.QuorumGet.
//
// # Read leases
//
// While reads are frequent, a round also requests a lease (package lease), which extends its proof into the near future. Gets,
// scans and read-only transactions then skip the round. WaitCurrent always runs one.
//
// Lock order: Node.mu and Group.mu before inflight.Tasks.mu. All mutexes are leaves otherwise.
package reads
