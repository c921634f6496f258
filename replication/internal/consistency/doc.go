// Package consistency compares the replicas of shards while they serve. Raft makes the logs equal, and checksums protect the files.
// Neither notices a value that failing memory or a bug has changed on its way from the log into a file.
//
// A shard is compared piece by piece. For each piece:
//
//  1. The coordinator, which may be any node, tells each replica to expect a marker with a new ID.
//  2. The coordinator proposes the marker: a command that drops the commit record with that ID. No such record exists, so the marker
//     changes nothing, even on replicas that support only the data formats up to 2.
//  3. A replica that applies an expected marker takes a snapshot of its store. Then it answers with a digest of the piece, and with
//     the position of the marker in the log.
//
// So writes never wait for a comparison, a snapshot lives for one piece only, and a marker that is replayed costs nothing. Where
// digests differ, the pieces shrink until they have one item. Each replica then gets a verdict: it is the same as the others, it is
// outvoted by a majority that agrees, or it is disputed because no majority agrees.
//
// Invariants:
//
//  1. Only digests of the same position are compared.
//  2. A replica that does not answer is skipped. It counts neither as equal nor as different.
//  3. A replica is outvoted, or cleared, only by a majority of all replicas, including the skipped ones.
//  4. No verdict deletes or changes data: a majority may be wrong, if a faulty leader has sent them snapshots.
//
// Only items are compared. Locks, request IDs, histories and the expiry index are not, since releases may store them differently.
//
// Lock order: Checker.saving, then Checker.mu. Markers.mu is held while a snapshot is taken.
package consistency
