package replication

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// RangeBatch is a batch that deletes ranges before it applies its writes. It runs as the function of an Update, which finds the
// keys in the ranges. The writes keep their conditions, so the shards treat them as in any other batch: they evaluate them
// against the state before the batch, and remember a refusal under the request ID.
type RangeBatch struct {
	Ranges []base.Range
	Writes []base.Write

	tx   *Tx     // the last run
	at   []int   // for each of Writes, its index in tx.writes
	sums []int64 // for each of Writes, its sum if it adds to a key that the batch has just deleted
	// failedWrite is the element of Writes that aborted the last run, because it failed on a key that the batch had just deleted.
	// It is nil otherwise.
	failedWrite *base.Write
}

// Run is the function of the Update.
func (b *RangeBatch) Run(tx *Tx) error {
	b.tx, b.at, b.sums = tx, make([]int, len(b.Writes)), make([]int64, len(b.Writes))
	b.failedWrite = nil
	if len(b.Writes) > 0 {
		if err := tx.limits.CheckWrites(b.Writes); err != nil {
			return err
		}
	}
	changesTables := slices.ContainsFunc(b.Ranges, base.TableKeys.NamedBy) || slices.ContainsFunc(b.Writes, func(w base.Write) bool { return w.ChangesTableKey() })
	if changesTables {
		if err := tx.MayOperate(); err != nil {
			return err
		}
	}
	for _, r := range b.Ranges {
		if err := tx.DeleteRange(r, base.HardMaxBatchOps); err != nil {
			return err
		}
	}
	for i, w := range b.Writes {
		if err := mayWrite(tx.guard, &w); err != nil {
			return err
		}
		w.Value = slices.Clone(w.Value)
		var err error
		if _, deleted := tx.written[w.Key]; deleted && !w.Settled() {
			if w, b.sums[i], err = w.Settle(nil); err != nil {
				b.failedWrite = &b.Writes[i]
				return &base.Error{Key: b.Writes[i].Key, Outcome: base.OutcomeNotApplied, Err: err}
			}
		}
		if b.at[i], err = tx.buffer(w); err != nil {
			return err
		}
	}
	return nil
}

// Results returns the results of Ranges followed by those of Writes, given the version and the error of the Update. For a retry
// of a request that was already applied, the results have only the versions of the puts.
func (b *RangeBatch) Results(version base.Version, err error) []base.Result {
	all := make([]base.Result, len(b.Ranges), len(b.Ranges)+len(b.Writes))
	for i, r := range b.Ranges {
		all[i] = base.Result{Key: r.Start, Err: err}
	}
	decided := b.decided(err)
	for i := range b.Writes {
		w := &b.Writes[i]
		result := base.Result{Key: w.Key, Err: err, Culprit: err != nil && w == b.failedWrite}
		switch {
		case decided != nil:
			if result = decided[b.at[i]]; err == nil {
				result.Sum += b.sums[i] // one of the two is 0
			}
		case err == nil && w.Stores():
			result.Version = version
		}
		all = append(all, result)
	}
	return all
}

// decided returns the results of all writes of the last run, or nil if the shards have not decided that run.
func (b *RangeBatch) decided(err error) []base.Result {
	if b.tx == nil || b.tx.result == nil {
		return nil
	}
	status := b.tx.result.Status
	hasCulprit := status == logentry.StatusMismatch || status == logentry.StatusGuarded
	applied := status == logentry.StatusApplied && err == nil
	if !hasCulprit && !applied {
		return nil
	}
	return inflight.Results(b.tx.result, b.tx.writes, err)
}
