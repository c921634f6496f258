package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
)

// maxTorn bounds how many torn transactions a report lists. A transaction is torn if only some of its shards have applied it.
const maxTorn = 1000

// conclude runs after all logs were applied. It determines the outcomes of unfinished transactions, and adds the shards and the torn
// transactions to the report.
func (r *recovery) conclude(p *replayer) error {
	if err := p.restoreOutcomes(r.reportTorn); err != nil {
		return err
	}
	if err := p.reportOutdated(r.reportTorn); err != nil {
		return err
	}
	for i := range r.shards {
		s := p.groupOf(base.ShardID(i))
		if s == nil {
			r.report.Shards = append(r.report.Shards, base.RecoveredShard{Shard: i})
			continue
		}
		shard, err := r.describe(base.ShardID(i), s)
		if err != nil {
			return fmt.Errorf("shard %d: %w", i, err)
		}
		r.report.Shards = append(r.report.Shards, shard)
		r.multipleGroups = r.multipleGroups || s != p.groupOf(0)
		decided, err := kvfsm.CommitRecords(p.store.Space(base.ShardID(i)), 0)
		if err != nil {
			return err
		}
		for _, d := range decided {
			have, missing := p.partitionShards(d)
			r.reportTorn(d.At, have, missing)
		}
	}
	for txn, d := range p.evidence.commitsInData {
		if !p.hasPart(d.anchor, txn, d.at) {
			r.reportTorn(d.at, shardNumbers(d.shards), []int{int(d.anchor)})
		}
	}
	for txn := range p.evidence.finishedInData { // their anchors have dropped the commit records
		if d, known := p.evidence.decidedInData[txn]; known {
			have, missing := p.partitionShards(&kvfsm.CommitRecord{Txn: txn, At: d.at, Shards: d.shards})
			r.reportTorn(d.at, have, missing)
		}
	}
	r.report.Undone = len(p.evidence.rolledBack) + p.dependents
	return nil
}

// hasQuorum reports whether every shard has its part of every committed transaction.
func (p *replayer) allPartsPresent() (bool, error) {
	for i := range p.store.Identity().Shards {
		decided, err := kvfsm.CommitRecords(p.store.Space(base.ShardID(i)), 0)
		if err != nil {
			return false, err
		}
		for _, d := range decided {
			if _, missing := p.partitionShards(d); len(missing) > 0 {
				return false, nil
			}
		}
	}
	for txn, d := range p.evidence.commitsReplayed {
		if !p.hasPart(d.anchor, txn, d.at) {
			return false, nil
		}
	}
	return true, nil
}

// restoreOutcomes recreates commit records that an anchor has dropped, but that are still needed because a shard has lost the commit
// and still holds its prepared part. If the sums of that part's shared adds are lost too, it reports the transaction as torn.
func (p *replayer) restoreOutcomes(torn func(at base.Version, have, missing []int)) error {
	b := p.store.NewBatch()
	defer b.Release()
	for i := range p.store.Identity().Shards {
		m := p.machine(base.ShardID(i))
		if m == nil {
			continue
		}
		for _, t := range m.Prepared() {
			if p.machine(t.Anchor) == nil || p.evidence.rolledBack[t.Txn] {
				continue
			}
			known, err := kvfsm.LoadCommitRecord(p.store.Space(t.Anchor), t.Txn)
			if err != nil {
				return err
			}
			d, applied := p.evidence.outcome(t.Txn, p.initialClocks[t.Anchor])
			if !applied || known != nil {
				continue
			}
			kvfsm.SaveCommitRecord(b, t.Anchor, &kvfsm.CommitRecord{Txn: t.Txn, At: d.at, Shards: []base.ShardID{t.Anchor, m.Shard()}, Verdict: d.verdict})
			if d.verdict == nil && slices.ContainsFunc(m.WriteLocks(), func(o kvfsm.PreparedTxn) bool { return o.Txn == t.Txn && o.Shares() }) {
				torn(d.at, []int{int(t.Anchor)}, []int{int(m.Shard())})
			}
		}
	}
	return b.Apply()
}

// partitionShards divides the shards of a committed transaction into those that have their part, applied or still prepared, and
// those that have lost it.
func (p *replayer) partitionShards(d *kvfsm.CommitRecord) (have, missing []int) {
	for _, id := range d.Shards {
		if p.hasPart(id, d.Txn, d.At) {
			have = append(have, int(id))
		} else {
			missing = append(missing, int(id))
		}
	}
	return have, missing
}

// reportTorn adds a transaction to the report as torn if any shard is missing its part, up to maxTorn transactions.
func (r *recovery) reportTorn(at base.Version, have, missing []int) {
	if len(missing) > 0 && len(r.report.Torn) < maxTorn {
		r.report.Torn = append(r.report.Torn, base.TornTransaction{At: at, Applied: have, Lost: missing})
	}
}

func shardNumbers(ids []base.ShardID) []int {
	all := make([]int, len(ids))
	for i, id := range ids {
		all[i] = int(id)
	}
	return all
}

// describe returns the report for one shard: its source, its last entry, and how many entries are missing or not known to be
// committed.
func (r *recovery) describe(id base.ShardID, s *groupLog) (base.RecoveredShard, error) {
	committed := uint64(0)
	for _, source := range r.sources {
		committed = max(committed, source.committed[s.group])
	}
	for _, other := range r.found[s.group] {
		committed = max(committed, other.appliedIndex)
	}
	available, voters, err := countVoters(s.replica, r.replicas(s.group))
	last := max(s.read, s.appliedIndex)
	return base.RecoveredShard{
		Shard: int(id), Source: s.Dir, Entry: last, Clock: s.machine.Clock(), Replicas: available, Voters: voters,
		Unconfirmed: last - min(last, committed), Missing: committed - min(last, committed),
	}, err
}

// finishReport adds notes about what may be missing.
func (r *recovery) finishReport() {
	rep := &r.report
	for _, s := range r.sources {
		problems := slices.DeleteFunc([]string{s.findings.Problem(), s.Problem, s.outdated}, func(p string) bool { return p == "" })
		s.Problem = strings.Join(problems, "; ")
		rep.Sources = append(rep.Sources, s.RecoverSource)
	}
	rep.Complete = len(rep.Shards) > 0 && len(rep.Torn) == 0 && !r.reopened && len(r.doubts.shards) == 0
	if r.reopened {
		rep.Notes = append(rep.Notes, "shards were moving to a new raft group that is in none of the directories; that group's writes are lost")
	}
	var empty, behind, belowQuorum, unconfirmed []int
	for _, s := range rep.Shards {
		hasQuorum := 2*s.Replicas > s.Voters
		rep.Complete = rep.Complete && hasQuorum && s.Missing == 0
		switch {
		case s.Source == "":
			empty = append(empty, s.Shard)
		case s.Missing > 0:
			behind = append(behind, s.Shard)
		case !hasQuorum:
			belowQuorum = append(belowQuorum, s.Shard)
		}
		if s.Unconfirmed > 0 {
			unconfirmed = append(unconfirmed, s.Shard)
		}
	}
	r.note(empty, "no directory had the shards %v: they are empty")
	r.note(r.doubts.shards, "shards %v may have wrong values: they were taken from a diverged replica because no other replica has their latest writes")
	r.note(behind, "the shards %v lack entries that are known to have been committed")
	r.note(belowQuorum, "less than a quorum of the replicas of shards %v was available: writes acknowledged after these replicas were last up to date may be missing")
	r.note(unconfirmed, "the last entries of the shards %v are not known to be committed: they may contain writes that were never acknowledged")
	if rep.Undone > 0 {
		rep.Notes = append(rep.Notes, fmt.Sprintf("%d transactions were rolled back on all shards because a shard lost its part of them, or because they depend on such a transaction", rep.Undone))
	}
	if len(rep.Torn) > 0 {
		rep.Notes = append(rep.Notes, fmt.Sprintf("%d transactions were only partially applied: see torn", len(rep.Torn)))
	}
	if len(rep.Torn) == maxTorn {
		rep.Notes = append(rep.Notes, fmt.Sprintf("torn is limited to %d transactions; there may be more", maxTorn))
	}
	if r.multipleGroups {
		r.noteUnlisted(slices.Concat(empty, behind, belowQuorum))
	}
}

// noteUnlisted adds a note with the range of versions in which transactions may be torn without being listed. A group that kept
// running while the surviving replica of another group had stopped has dropped its commit records, and only the end of its log is
// searched.
func (r *recovery) noteUnlisted(incomplete []int) {
	from, to := base.PendingVersion, base.Version(0)
	for _, s := range r.report.Shards {
		if to = max(to, s.Clock); slices.Contains(incomplete, s.Shard) {
			from = min(from, s.Clock)
		}
	}
	if from < to {
		r.report.Notes = append(r.report.Notes, fmt.Sprintf("cross-shard transactions with versions from %d to %d may be partially applied without being listed in torn, "+
			"which covers only the last %d entries of each log", from, to, lookBackEntries))
	}
}

func (r *recovery) note(shards []int, format string) {
	if len(shards) > 0 {
		slices.Sort(shards)
		r.report.Notes = append(r.report.Notes, fmt.Sprintf(format, shards))
	}
}
