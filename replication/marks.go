package replication

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// A write mark is a position in the history of one primary. It lets a transaction detect any later put, even of a key that was
// deleted again, as Redis' WATCH requires. See "Write marks" in TRANSACTIONS.md.

// mayMark reports whether all members know the commands and queries of write marks.
func (h *Host) mayMark() bool { return h.UsesFormat(base.Format050) }

// Mark sets mark.Since to the current version of the primary's shard. It does nothing if the history is disabled or an upgrade
// is not finalized.
func (h *Host) Mark(ctx context.Context, mark *base.WriteMark) (err error) {
	if h.cfg.History.MaxBytes >= 0 && h.mayMark() {
		mark.Since, err = h.changes.Mark(ctx, mark.Primary)
	}
	return err
}

// scanMarks wraps checkMarks in a scan iterator, which yields no items and at most one error.
func (tx *Tx) scanMarks(marks base.WriteMarks) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		if err := tx.checkMarks(marks); err != nil {
			yield(base.Item{}, err)
		}
	}
}

// checkMarks returns base.ErrWritten if this or another transaction has written a marked key since its mark was set. Otherwise
// it makes the commit require that no such write happens. The transaction must already have scanned the marked primaries. The
// scan checks the permissions, and ensures that the transaction's snapshot is older than this check.
func (tx *Tx) checkMarks(marks base.WriteMarks) error {
	if err := tx.usable(); err != nil {
		return err
	}
	byShard := map[base.ShardID]base.WriteMarks{}
	for _, mark := range marks {
		if mark.Written || tx.writesAfter(mark) {
			return base.ErrWritten
		}
		if mark.Since != 0 {
			shard := tx.h.ShardOf(base.Key{Primary: mark.Primary})
			byShard[shard] = append(byShard[shard], mark)
		}
	}
	for _, shard := range slices.Sorted(maps.Keys(byShard)) {
		if err := tx.followMarks(shard, byShard[shard]); err != nil {
			return err
		}
	}
	return nil
}

// writesAfter reports whether the transaction itself writes a key that the mark covers.
func (tx *Tx) writesAfter(mark *base.WriteMark) bool {
	for _, r := range mark.Ranges() {
		if from, to := tx.within(tx.sortedWrites(), r); from < to {
			return true
		}
	}
	return false
}

// followMarks is checkMarks for the history of one shard.
func (tx *Tx) followMarks(shard base.ShardID, marks base.WriteMarks) error {
	readElsewhere := tx.view == nil || !tx.view.IsLocal(shard)
	written, err := tx.h.changes.Follow(tx.ctx, shard, marks, readElsewhere)
	if err != nil {
		return err
	}
	if written {
		// The put may be newer than the snapshot, so the function runs again on a snapshot that includes it.
		tx.consistent, tx.inconsistent = false, true
		return base.ErrWritten
	}
	if !tx.track {
		return nil
	}
	for _, mark := range marks {
		for _, r := range mark.Ranges() {
			tx.markedRanges = append(tx.markedRanges, rangeRead{shard: shard, read: logentry.RangeRead{Range: r, Since: mark.Since}})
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
