package replication

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
)

// errKeptChanging returns the error of a View or an Update whose last allowed attempt, tx, has conflicted. lockable is false if
// the runs were too slow to be protected by locks, which last for locksLast.
func (tx *Tx) errKeptChanging(attempts int, lockable bool, locksLast time.Duration) error {
	if tx.overflowed {
		return inflight.NotApplied(fmt.Errorf("%w: a View with more than %d reads or %d shard scans needs Pinned, or another attempt", base.ErrTooLarge, maxTxReads, maxTxRanges))
	}
	key, what := tx.findConflict()
	failure := inflight.NotApplied(fmt.Errorf("%w: %s kept changing in %d attempts", base.ErrConflict, what, attempts))
	failure.Key = key
	if !lockable {
		failure.Err = fmt.Errorf("%w, and a transaction can block other writes for at most %v; read fewer keys per transaction", failure.Err, locksLast)
	}
	return failure
}

// findConflict repeats the reads of a run to find one that has changed, since shards do not report which read failed. It
// returns the changed key, or the start of the changed range, and a description. The key is zero if it finds no change.
func (tx *Tx) findConflict() (_ base.Key, what string) {
	const unknown = "the values that were read"
	v, err := tx.h.ViewRun(tx.ctx, reads.Run{ReadOnly: true})
	if err != nil {
		return base.Key{}, unknown
	}
	defer v.Close()
	keys := slices.SortedFunc(maps.Keys(tx.reads), base.Key.Compare)
	items, err := tx.h.MultiGet(tx.ctx, keys, base.ReadOptions{KeysOnly: true})
	if err != nil {
		return base.Key{}, unknown
	}
	for i, key := range keys {
		if items[i].Version != tx.reads[key] && !tx.presenceOnly[key] {
			return key, unknown + ", including this key,"
		}
	}
	for _, r := range tx.ranges {
		same, err := v.ReadsHold(tx.ctx, r.shard, &logentry.Command{Ranges: []logentry.RangeRead{r.read}})
		if err != nil {
			break
		}
		if !same {
			return r.start, fmt.Sprintf("%s, including the range %v,", unknown, r.read.Range)
		}
	}
	return base.Key{}, unknown
}
