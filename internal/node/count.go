package node

import (
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// Count returns how many items RangeScan would yield.
func (n *Node) Count(ctx context.Context, r base.Range, ro base.ReadOptions) (int64, error) {
	c := call{op: metrics.OpCount, start: n.metrics.Start()}
	count, err := n.count(ctx, r, ro)
	n.metrics.DoneContext(ctx, c.op, c.start, c.key, int(count), err)
	if err := n.auditScan(&c, r, err); err != nil {
		return 0, err
	}
	return count, nil
}

func (n *Node) count(ctx context.Context, r base.Range, ro base.ReadOptions) (int64, error) {
	var guard *scanGuard
	if n.who != nil {
		guard = &scanGuard{session: n.who}
	}
	if err := n.beginScan(ctx, "count", r, guard); err != nil {
		return 0, err
	}
	count, err := n.countVisible(ctx, r, ro)
	if err == nil {
		err = n.confirmRead(ctx, n.host.AllShards)
	}
	if err == nil && guard != nil {
		err = guard.MayScan(r) // the permission may have expired or been revoked during a long count
	}
	if err != nil {
		return 0, base.WithContextError(ctx, n.fail("count", base.Key{}, -1, err))
	}
	return count, nil
}

// Primaries yields, in order, the primaries that have a key in a range. A cursor excludes its whole primary.
func (n *Node) Primaries(ctx context.Context, r base.Range, ro base.ReadOptions) iter.Seq2[string, error] {
	ro.KeysOnly, ro.Distinct = true, true
	return func(yield func(string, error) bool) {
		for item, err := range n.scan(ctx, metrics.OpPrimaries, r, ro) {
			if !yield(item.Key.Primary, err) {
				return
			}
		}
	}
}
