package recovery

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// txnPart identifies one shard's part of a transaction.
type txnPart struct {
	txn   base.RequestID
	shard base.ShardID
}

// evidence collects what the logs show about transactions over several shards. The last three fields come from entries that the
// copied data already contains. Only a bounded number of those entries is read; see replayer.lookBack.
type evidence struct {
	rolledBack map[base.RequestID]bool // rolled back on all shards
	aborted    map[txnPart]bool
	// accepted records whether the last replayed prepare or decision of each part succeeded. Its size is bounded by the logs.
	accepted        map[txnPart]bool
	commitsReplayed map[base.RequestID]decision // transactions whose commits were replayed
	dropped         map[base.RequestID]bool     // the logs drop their commit records, but the recovery keeps them

	commitsInData  map[base.RequestID]decision // transactions whose commit some shards have received
	decidedInData  map[base.RequestID]decision // transactions that their anchors have decided; at is a lower bound on the version
	finishedInData map[base.RequestID]bool     // applied on all shards, so that the anchor dropped the record
}

// decision records that an anchor has committed a transaction at a version.
type decision struct {
	at      base.Version
	anchor  base.ShardID
	shards  []base.ShardID    // the shards that received the commit; in evidence.decidedInData, all participants
	verdict *logentry.Verdict // nil unless the commit carries a verdict
}

func newEvidence() evidence {
	return evidence{
		rolledBack: map[base.RequestID]bool{}, accepted: map[txnPart]bool{}, commitsReplayed: map[base.RequestID]decision{}, aborted: map[txnPart]bool{},
		commitsInData: map[base.RequestID]decision{}, decidedInData: map[base.RequestID]decision{}, finishedInData: map[base.RequestID]bool{},
		dropped: map[base.RequestID]bool{},
	}
}

// record collects evidence from an entry that the copied data already contains.
func (v *evidence) record(shardOf func(*logentry.Entry, int) base.ShardID, e *logentry.Entry) {
	for i := range e.Commands {
		cmd, shard := &e.Commands[i], shardOf(e, i)
		switch step := &cmd.Step; step.Kind {
		case logentry.StepCommit:
			received := v.commitsInData[step.Txn].shards
			v.commitsInData[step.Txn] = decision{at: step.At, anchor: step.Anchor, shards: append(received, shard), verdict: cmd.CommitVerdict()}
		case logentry.StepAbort:
			v.aborted[txnPart{step.Txn, shard}] = true
		case logentry.StepDecide:
			v.decidedInData[step.Txn] = decision{at: max(cmd.Stamp, step.At), anchor: shard, shards: step.Shards}
		case logentry.StepDropRecords:
			for _, txn := range cmd.DropRecords {
				v.finishedInData[txn] = true
			}
		}
	}
}

// outcome reports whether the logs show that a transaction was committed, although its anchor has no commit record, and returns the
// decision. clock is the clock of the anchor's copied data, which stands in for the version if the logs do not show it.
func (v *evidence) outcome(txn base.RequestID, clock base.Version) (_ decision, applied bool) {
	if d, received := v.commitsInData[txn]; received {
		return d, true
	}
	if d, received := v.commitsReplayed[txn]; received {
		return d, true
	}
	if !v.finishedInData[txn] {
		return decision{}, false
	}
	if d, known := v.decidedInData[txn]; known {
		return d, true
	}
	return decision{at: clock}, true
}
