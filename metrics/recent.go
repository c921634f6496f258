package metrics

import (
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Recent holds the statistics of one kind of operation for the period between two calls of Reader.Next.
type Recent struct {
	Op     string
	Count  uint64
	Failed uint64 // failures of the cache, without those that the caller could avoid
	P99    time.Duration
	// P99Floor is the lower bound of the histogram bucket that holds P99. Compare it with a limit: P99 is interpolated and
	// can exceed a limit that no operation exceeded.
	P99Floor time.Duration
}

// Reader returns the statistics of operations period by period. It must not be used concurrently.
type Reader struct {
	set  *Set
	last [numOps]histogram
}

// NewReader returns a Reader whose first period begins now.
func (s *Set) NewReader() *Reader {
	r := &Reader{set: s}
	r.Next(0)
	return r
}

// Next ends the current period and returns its statistics. If the period has fewer than least operations, Next returns nil, and the
// period continues.
func (r *Reader) Next(least uint64) []Recent {
	var now, since [numOps]histogram
	total := uint64(0)
	for op := range numOps {
		now[op] = r.set.histogram(op)
		since[op] = now[op].minus(&r.last[op])
		total += since[op].count
	}
	if total < least {
		return nil
	}
	r.last = now
	recent := make([]Recent, numOps)
	for op := range numOps {
		h := &since[op]
		recent[op] = Recent{Op: op.String(), Count: h.count, P99: h.quantile(0.99)}
		if i := base.LatencyBucket(recent[op].P99); i > 0 {
			recent[op].P99Floor = base.LatencyBound(i - 1)
		}
		for i, o := range outcomes() {
			if o.class == cacheFailure {
				recent[op].Failed += h.outcomes[i]
			}
		}
	}
	return recent
}

// minus returns what was counted since an earlier reading. The fields max and keys remain totals since the start.
func (h *histogram) minus(earlier *histogram) histogram {
	since := *h
	since.count -= earlier.count
	since.sum -= earlier.sum
	for i := range since.outcomes {
		since.outcomes[i] -= earlier.outcomes[i]
	}
	for i := range since.buckets {
		since.buckets[i] -= earlier.buckets[i]
	}
	return since
}
