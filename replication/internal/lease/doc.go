// Package lease keeps the promises behind read leases. A replica with a lease serves linearizable reads without asking
// another node. Package reads requests leases in its read rounds, and package transport passes all incoming Raft messages
// through a Keeper.
//
// Three rules make a lease safe. The first two are enforced by delaying incoming messages, which to Raft looks like a slow network.
//
//  1. A voter that has promised a lease helps no later term to commit. It delays the entries of such a term or, if it leads that
//     term, their acknowledgements. The holder and the voters that promised are a quorum, so a later commit needs the holder,
//     whose lease ends before Raft sees the message. Votes are not delayed, so it does not matter what has started an election.
//  2. A leader commits nothing that a follower with a lease lacks. It delays the acknowledgements of the other followers.
//  3. A follower applies the entries that it has received before it reads a key that they may write.
//
// A promise lasts for Duration from when it is made. The holder relies on it for nine tenths of that, counted from before it sent its
// request. Promises are not stored, so a node that restarts must not receive Raft messages for Duration.
//
// Lock order: Keeper.mu before Gate.mu. Keeper.mu is held while delayed messages are delivered.
package lease
