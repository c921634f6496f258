package replication

import (
	"iter"

	"github.com/distributedcache/cache/internal/base"
)

// A FilteringGuard is a Guard that also leaves keys out of the scans that it allows.
type FilteringGuard interface {
	Guard
	// HiddenIn returns a test for the keys that a scan of r must skip, or nil if there can be none.
	HiddenIn(r base.Range) func(base.Key) bool
}

// hiddenIn returns a test for the keys that a scan of r skips, or nil if there can be none.
func (tx *Tx) hiddenIn(r base.Range) func(base.Key) bool {
	skipped := base.HiddenKeys.SkippedIn(r)
	if guard, ok := tx.guard.(FilteringGuard); ok {
		return base.EitherKey(skipped, guard.HiddenIn(r))
	}
	return skipped
}

// scanStored reads and records the stored items in rest, which is what remains of a scan of r.
func (tx *Tx) scanStored(r, rest base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	if tx.track { // the commit checks all keys of the range
		ro.SecondaryPrefix = ""
	}
	scan := func(part base.Range) iter.Seq2[base.Item, error] {
		return tx.recordScan(tx.source.Scan(tx.ctx, tx.h.ShardsIn(part), part, ro), part, ro.Reverse)
	}
	if base.TableKeys.NamedBy(r) {
		return scan(rest)
	}
	return base.SeekPastTables(rest, ro.Reverse, scan)
}

// Unguarded calls fn with permission checks disabled. It is for internal checks whose reads are not returned to the caller.
func (tx *Tx) Unguarded(fn func() error) error {
	guard := tx.guard
	defer tx.Guard(guard)
	tx.Guard(nil)
	return fn()
}
