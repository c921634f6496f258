package replication

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// maxOverlapChecks bounds the key comparisons for one entry, because they run under groupLog.mu. They take about a millisecond.
const maxOverlapChecks = 1 << 16

// entryWrites decides whether a transaction that scanned may join a log entry.
//
// Replicas of every release validate a scanned range against storage as it was before the entry. That is the
// right state only if no earlier command of the entry writes into the range, so the proposer starts a new entry
// when one might. The zero value is ready for use.
type entryWrites struct {
	byShard map[base.ShardID][]*logentry.Command // built when the first transaction with a scan arrives
	indexed int                                  // number of the entry's transactions that are already in byShard
	checks  int
}

// mayChangeScans reports whether one of members, the transactions already in the entry, may write into a range that txn scanned.
// Each call must pass the members of the previous call, followed by any that were added since.
func (e *entryWrites) mayChangeScans(members []*inflight.Pending, txn *logentry.Txn) bool {
	if !txn.HasRanges() && !txn.Parts[0].Command.ClearsPrimaries() {
		return false
	}
	if e.byShard == nil {
		e.byShard = make(map[base.ShardID][]*logentry.Command)
	}
	for _, p := range members[e.indexed:] {
		for i := range p.Txn.Parts {
			if part := &p.Txn.Parts[i]; mayWriteRecords(&part.Command) {
				e.byShard[part.Shard] = append(e.byShard[part.Shard], &part.Command)
			}
		}
	}
	e.indexed = len(members)
	for i := range txn.Parts {
		part := &txn.Parts[i]
		scans := part.Command.Ranges
		if part.Command.ClearsPrimaries() {
			scans = []logentry.RangeRead{{Range: part.Command.Range}}
		}
		for _, scan := range scans {
			for _, cmd := range e.byShard[part.Shard] {
				e.checks += 1 + len(cmd.Writes) + len(cmd.Sweep.Expired)
				if e.checks > maxOverlapChecks || mayWriteIn(cmd, scan.Range) {
					return true
				}
			}
		}
	}
	return false
}

// mayWriteRecords reports whether applying cmd may add, change or remove a record.
func mayWriteRecords(cmd *logentry.Command) bool {
	switch cmd.Step.Kind {
	case logentry.StepNone, logentry.StepDecide:
		return len(cmd.Writes)+len(cmd.Sweep.Expired) > 0
	case logentry.StepPrepare, logentry.StepLockReads, logentry.StepAbort, logentry.StepExpire,
		logentry.StepDropRecords, logentry.StepRefuse, logentry.StepKeep, logentry.StepKeepKeys, logentry.StepKeepPrevious, logentry.StepPolicy:
		return false
	}
	return true
}

// mayWriteIn reports whether a command that writes records may write one in r.
func mayWriteIn(cmd *logentry.Command, r base.Range) bool {
	switch cmd.Step.Kind {
	case logentry.StepNone, logentry.StepDecide:
		return slices.ContainsFunc(cmd.Writes, func(w base.Write) bool { return w.Kind != base.WriteCheck && r.Contains(w.Key) }) ||
			slices.ContainsFunc(cmd.Sweep.Expired, func(e logentry.Expired) bool { return r.Contains(e.Key) })
	case logentry.StepDeleteRange, logentry.StepClear:
		return cmd.Range.Overlaps(r)
	}
	return true // assume so: a commit step does not list the keys that it writes
}
