package replication

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// See "Write marks" in TRANSACTIONS.md.

// mayMark reports whether all members know the commands and queries of write marks.
func (h *Host) mayMark() bool { return h.UsesFormat(base.Format050) }

// Mark sets mark.Since to the present, unless the history is disabled or an upgrade is not finalized.
func (h *Host) Mark(ctx context.Context, mark *base.WriteMark) (err error) {
	if h.cfg.History.MaxBytes >= 0 && h.mayMark() {
		mark.Since, err = h.changes.Mark(ctx, mark.Primary)
	}
	return err
}

// keepKeys has a shard note the keys that are put in a range until a time.
func (h *Host) keepKeys(ctx context.Context, shard base.ShardID, r base.Range, until base.Version) error {
	return h.propose(ctx, &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{
		Step: logentry.Step{Kind: logentry.StepKeepKeys, At: until}, Range: r,
	}}}})
}

// scanMark is checkMark in the form of a scan, which yields only an error.
func (tx *Tx) scanMark(mark *base.WriteMark) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		if err := tx.checkMark(mark); err != nil {
			yield(base.Item{}, err)
		}
	}
}

// checkMark returns base.ErrWritten if this or another transaction has written since the mark. Otherwise the commit
// requires that this stays so. The transaction must have scanned the primary. That has checked
// its permissions, and has taken a snapshot that is older than this check.
func (tx *Tx) checkMark(mark *base.WriteMark) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if mark.Written {
		return base.ErrWritten
	}
	for _, r := range mark.Ranges() {
		if from, to := tx.within(tx.sortedWrites(), r); from < to {
			return base.ErrWritten
		}
	}
	if mark.Since == 0 {
		return nil
	}
	shard := tx.h.ShardOf(base.Key{Primary: mark.Primary})
	readElsewhere := tx.view == nil || !tx.view.IsLocal(shard)
	if err := tx.h.changes.Follow(tx.ctx, mark, readElsewhere); err != nil {
		return err
	}
	if mark.Written {
		// The put may be newer than the snapshot, so the function runs again on one that has it.
		tx.consistent, tx.inconsistent = false, true
		return base.ErrWritten
	}
	if tx.track {
		for _, r := range mark.Ranges() {
			tx.unwritten = append(tx.unwritten, rangeRead{shard: shard, read: logentry.RangeRead{Range: r, Since: mark.Since}})
		}
	}
	return nil
}

// noteTransient records that the transaction deletes a key that it has put. Write marks must see that, even if the key was absent.
func (tx *Tx) noteTransient(key base.Key) {
	if !tx.h.mayMark() {
		return
	}
	if tx.transient == nil {
		tx.transient = map[base.ShardID]bool{}
	}
	tx.transient[tx.h.ShardOf(key)] = true
}
