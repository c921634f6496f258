package replication

import (
	"fmt"
	"iter"

	"github.com/distributedcache/cache/internal/base"
)

// These are the limits of bulk transactions, see "Bulk transactions" in TRANSACTIONS.md. They allow a Redis script to remove a
// queue of 100,000 jobs.
const (
	maxBulkReads       = 1_000_000 // keys and shard scans together
	maxBulkWrites      = 1_500_000
	maxBulkDeleteBytes = 64 << 20
)

// bulkAllowance is what a bulk transaction has written beyond its base.Limits.
type bulkAllowance struct {
	allowed bool
	deletes int
	bytes   int // of those deletes
}

// AllowBulk implements base.TxInternals.
func (tx *Tx) AllowBulk() { tx.bulk.allowed = true }

// Prefetch implements base.TxInternals. It records no read and checks no permission, because it returns no data to the function.
func (tx *Tx) Prefetch(primaries iter.Seq[string]) error {
	if tx.view == nil || len(tx.view.Others) == 0 {
		return nil
	}
	if err := tx.usable(); err != nil {
		return err
	}
	return tx.view.Prefetch(tx.ctx, primaries)
}

// checkRoom returns an error if an Update cannot record another read of some kind. have is how many of that kind it has recorded.
func (tx *Tx) checkRoom(kind string, have, limit int) error {
	if tx.bulk.allowed {
		kind, have, limit = "reads", len(tx.reads)+len(tx.ranges), maxBulkReads
	}
	if have >= limit {
		return fmt.Errorf("%w: the transaction has more than %d %s", base.ErrTooLarge, limit, kind)
	}
	return nil
}

// admit returns an error if buffering w would exceed the transaction's limits. writes and bytes are the totals including w.
func (tx *Tx) admit(w *base.Write, writes, bytes int) error {
	bulk := tx.bulk
	if bulk.allowed && writes > len(tx.writes) && tx.continuesDeletion(w) {
		bulk.deletes++
		bulk.bytes += w.Bytes()
	}
	if writes > maxBulkWrites || bulk.bytes > maxBulkDeleteBytes {
		return fmt.Errorf("%w: the transaction deletes more than %d keys or %d MiB of keys", base.ErrTooLarge, maxBulkWrites, maxBulkDeleteBytes>>20)
	}
	if err := tx.limits.CheckBatch(writes-bulk.deletes, bytes-bulk.bytes); err != nil {
		return err
	}
	tx.bulk = bulk
	return nil
}

// continuesDeletion reports whether w and the latest write are deletes in one primary.
func (tx *Tx) continuesDeletion(w *base.Write) bool {
	if w.Kind != base.WriteDelete || len(tx.writes) == 0 {
		return false
	}
	latest := &tx.writes[len(tx.writes)-1]
	return latest.Kind == base.WriteDelete && latest.Key.Primary == w.Key.Primary
}
