package node

import (
	"time"

	"github.com/distributedcache/cache/metrics"
)

// applyTime accumulates the working time of the busiest goroutine that applies log entries. Only the busiest one matters: if it is
// saturated, so are its logs, however idle the other goroutines are. Only the alert loop (Node.watch) uses it.
type applyTime struct {
	last  metrics.Work
	total time.Duration
}

// add takes the node's current cumulative work counters, and returns the total busy time since the node started.
func (a *applyTime) add(now metrics.Work) time.Duration {
	last, applied := &a.last, time.Duration(0)
	for i, busy := range now.Apply {
		if i < len(last.Apply) {
			busy -= last.Apply[i]
		}
		applied = max(applied, busy)
	}
	a.total += max(applied-(now.Store.Held()-last.Store.Held()), 0) // time in which the store delayed writes is spent waiting for the disk, not applying
	a.last = now
	return a.total
}
