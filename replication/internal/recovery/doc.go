// Package recovery turns the data of a cluster into the data of a standalone node. It has two sources for that: a consistent
// snapshot of all shards, for backups, and the data directories that survive a permanent quorum loss.
//
// # Consistent snapshots
//
// A snapshot has one state of each shard. It is consistent in the sense of Chandy and Lamport, "Distributed Snapshots" (1985). If
// it contains a write, it also contains everything that the writer may have read or had acknowledged before. If it contains the
// commit of a transaction, it also contains every step on which that commit depends. Shards learn of each other only through
// responses and reads, so there are no messages in channels to record. The node that takes the snapshot, the coordinator, proceeds
// as follows:
//
//   - It finds the leaders of all groups, each confirmed by a majority.
//   - It pauses all nodes, which stop applying entries. Raft and reads continue. An entry that is not applied is neither visible
//     nor acknowledged.
//   - Once a node is paused, it takes a snapshot of its store, in microseconds. This is the node's part of the cluster snapshot.
//     When all nodes have their parts, all resume. Writes wait for two round trips, and for the entries that were being applied.
//   - For each shard, it chooses the replica that had applied the most entries. It repeats the snapshot unless the group of each
//     shard still has the same leader, in the same term.
//
// Proof: Let write f be visible before write e is proposed, and let the snapshot contain e. Then some node applied e before it
// paused, and some node N had applied f before that. N was not paused when it applied f, and it cannot have resumed already,
// because there is a moment at which all nodes are paused together. So N's part contains f, and so does the chosen replica,
// unless N has restarted in between with the older store on its disk. But the leader has applied every acknowledged write, and a
// leader that keeps its term has not restarted. (A follower may show f some microseconds before the leader does, but a restart
// takes longer.)
//
// A node that resumes after a timeout, because the coordinator is slow or has died, reports that, and the snapshot is repeated. All
// nodes that may serve requests must take part. An unreachable node fails the snapshot, unless gossip considers it failed and it
// does not respond afterward either. The snapshot also fails if the leader of a shard, as the other nodes know it, does not take
// part. A node that is left out may still receive messages from leaders. So the snapshot is repeated if a leader has sent that node
// a commit index beyond the leader's own part. A node that stays silent is sent no new commit index.
//
// A node whose disk hangs can neither finish applying its current entries nor be read. It becomes a bystander: it starts applying no
// further entries from before the leaders are found until all other nodes have paused. Any entries that become visible on it in
// that time were committed earlier, so the leaders have applied them.
//
// A replica that installs a Raft snapshot while it is paused exposes nothing that the cluster snapshot lacks, because the leader had
// applied as much before it paused.
//
// A transaction that is prepared but not decided in a snapshot was never acknowledged. MakeStandalone aborts it when the snapshot is
// restored.
//
// A pinned view reads such a snapshot in place, through a [Cut]. See replication/TRANSACTIONS.md.
//
// # Quorum loss: choosing a replica
//
// The surviving data directories are the sources of a recovery. For each shard, it uses the most up-to-date log: the one with the
// highest term in its last entry, and then the highest index. Raft elects a leader by the same rule (Ongaro and Ousterhout, section
// 5.4.1), so no entry is lost that any source knows to be committed. The data is copied from the replica that has applied the most
// entries. The log entries that this data lacks are then applied by the same state machine as in a cluster. That includes entries
// that are not known to be committed, because they may have been acknowledged.
//
// Data that a replica comparison has found to differ is used only if no other replica can be brought to the end of that log, if
// necessary through a regrouping. The log itself does not depend on the data.
//
// A corrupt log is used up to the corruption. The logs of several sources may contradict one another, for example if one source is
// an outdated copy of a directory. The recovery then leaves out the source with the oldest data whose removal lets the rest be
// recovered, and names it in the report.
//
// # Quorum loss: transactions over several shards
//
// The surviving replicas do not form a consistent snapshot, because each lacks the last entries that had not been sent to it. So the
// logs are applied in causal order (see [replayer]): a decision only after its prepares, and a commit only after its decision. If
// one of these steps was lost, the transaction is rolled back on all shards. Writes that depend on it are rolled back too, because
// they fail the conditions that the state machine always checks. A rollback needs a second pass over the logs, in which each entry
// does no more than it did in the first pass, and gets the same versions. A transaction that is still prepared at the end follows
// its anchor's decision.
//
// A write that the copied data already contains cannot be rolled back. A shard's clock shows whether its data contains its part of a
// transaction, because the transaction's version is above the clock of any shard that never got that far. A transaction that only
// some of its shards contain is reported as torn.
//
// Nothing is written to the sources, and the new directory can be opened only once it is complete (see storage.Build).
//
// # Point-in-time restore
//
// RollForward applies archived changes to a restored snapshot. See internal/archiver/DESIGN.md.
//
// Lock order: Participant.applying, then Participant.mu.
package recovery
