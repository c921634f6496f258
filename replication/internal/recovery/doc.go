// Package recovery has the ways in which the data of a cluster become those of a node without peers:
// consistent snapshots of all shards, for backups, and the data directories that are left when the
// majority is lost for good.
//
// # Consistent snapshots
//
// A snapshot has one state of each shard. It is consistent in the sense of Chandy and Lamport,
// "Distributed Snapshots" (1985): with every write it has everything that its author may have read or
// been answered before, and with the commit of a transaction everything that it rests on. Shards
// learn of each other only through answers and reads, so there are no messages in channels to record.
//
//   - The leaders of all groups are found, each confirmed by a majority.
//   - All nodes pause: they stop applying entries. Raft and reads go on. What is not applied is
//     neither visible nor answered.
//   - Each node takes a snapshot of its store, in microseconds, once it is paused. When all have, all
//     resume. Writes wait meanwhile: for two round trips, and for the entries that were being applied.
//   - For each shard, the replica that had applied the most entries counts. The snapshot is taken again
//     unless the leader of its group is still that of before, in the same term.
//
// Proof: Let f be visible before e is proposed, and let the snapshot have e. Then some node applied e
// before it paused, and some node had applied f before that. That node was not paused at the time, and
// cannot have resumed already, since all nodes are paused together for a moment. So the replica that
// counts has f, unless that node has started again since, with the older store that was on its disk. But
// what is acknowledged, the leader has applied, and a leader that keeps its term has not started again.
// (A follower may show f some microseconds before the leader does; starting again takes longer.)
//
// A node that resumes by itself, because the coordinator is slow or has died, reports that, and the
// snapshot is repeated. All nodes that may serve have to take part. A node that cannot be reached
// fails the snapshot, unless gossip counts it as failed and it does not answer afterwards either; so does a shard whose leader, as the other
// nodes know it, does not take part. A node that is left out may still hear from leaders. So the snapshot is repeated if a leader
// has sent that node a commit index beyond the leader's own part; a node that stays silent is sent no new one.
//
// A node whose disk hangs can neither finish the entries that it applies nor be read. It is a bystander: it takes on no further
// entries from before the leaders are found until all others have paused. The entries that it may show meanwhile were committed
// before, so the leaders have applied them.
//
// A replica that installs a raft snapshot while it is paused shows nothing that is missing here: the
// leader had applied as much before it paused itself.
//
// What is prepared in a snapshot and not decided was never acknowledged; MakeStandalone aborts it when
// the snapshot is restored.
//
// A pinned view reads such a snapshot in place, through a [Cut]. See replication/TRANSACTIONS.md.
//
// # Directories that are left: which replica
//
// Of each shard the replica counts whose log is the most up to date: the highest term of
// the last entry, then the highest index. That is the rule by which raft elects a leader
// (Ongaro and Ousterhout, section 5.4.1), so no entry that any of the directories knows to
// be committed is left out. The data come from the replica that has applied the most, and the
// entries of the log that these data do not have are applied by the same state machine as in a cluster, also
// those that are not known to be committed: they may have been acknowledged. Data that a comparison has found to differ
// are taken only if no other replica reaches the end of that log, if need be through a regrouping; the log itself does not depend on the data.
//
// A log that is damaged is used up to there. If the logs of several directories contradict one another, as those of
// an older copy may, the directory with the oldest data is left out without which the rest can be recovered. The report
// names it.
//
// # Directories that are left: transactions over several shards
//
// The replicas are no consistent snapshot: each lacks the last entries that it had not been
// sent. So the logs are applied in causal order (see [replayer]): a decision only after the
// prepares that it rests on, a commit only after its decision. A transaction of which one
// of these was lost is rolled back on all shards, and with it what rests on it, by the conditions that
// the state machine checks in any case. That takes a second pass, in which each entry does no more than it did
// in the first, and has the same versions. What is left prepared ends as its anchor has it.
//
// What the data already had cannot be rolled back. A shard's clock tells whether it had a part
// in a transaction: its version is above the clock of any shard that never got that far.
// Such transactions are reported as torn.
//
// Nothing is written to the sources, and the new directory opens only if all of it is there (see
// storage.Build).
//
// # Point-in-time restore
//
// RollForward applies archived changes to a restored snapshot. See internal/archiver/DESIGN.md.
//
// Lock order: Participant.applying, then Participant.mu.
package recovery
