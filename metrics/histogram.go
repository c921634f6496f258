package metrics

import (
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// cell holds the counters of one kind of operation in one stripe.
type cell struct {
	sum      atomic.Int64 // nanoseconds
	max      atomic.Int64
	keys     atomic.Int64 // not used by single-key operations, see Set.Ops
	outcomes [numOutcomes]atomic.Uint64
	buckets  [base.LatencyBuckets]atomic.Uint64
	_        [64]byte // padding, so that adjacent cells do not share a cache line
}

func (c *cell) observe(d time.Duration, o int) {
	c.outcomes[o].Add(1)
	c.buckets[base.LatencyBucket(d)].Add(1)
	c.sum.Add(int64(d))
	for {
		old := c.max.Load()
		if int64(d) <= old || c.max.CompareAndSwap(old, int64(d)) {
			return
		}
	}
}

// histogram is the sum of the cells of one kind of operation at one moment.
type histogram struct {
	count    uint64 // the sum of buckets
	sum      time.Duration
	max      time.Duration
	keys     int64
	outcomes [numOutcomes]uint64
	buckets  [base.LatencyBuckets]uint64
}

func (h *histogram) add(c *cell) {
	for i := range c.outcomes {
		h.outcomes[i] += c.outcomes[i].Load()
	}
	for i := range c.buckets {
		n := c.buckets[i].Load()
		h.buckets[i] += n
		h.count += n
	}
	h.keys += c.keys.Load()
	h.sum += time.Duration(c.sum.Load())
	h.max = max(h.max, time.Duration(c.max.Load()))
}

// normalResults returns the number of operations that ended with a normal result, which includes a missing key or a version mismatch.
func (h *histogram) normalResults() (n int64) {
	for i, o := range outcomes() {
		if o.class == normalResult {
			n += int64(h.outcomes[i])
		}
	}
	return n
}

func (h *histogram) errors() (n uint64) {
	for i, o := range outcomes() {
		if o.class != normalResult {
			n += h.outcomes[i]
		}
	}
	return n
}

// quantile returns the duration below which the fraction q of all observations
// lie, interpolated inside its bucket; 0 if there are none.
func (h *histogram) quantile(q float64) time.Duration {
	if h.count == 0 {
		return 0
	}
	rank := q * float64(h.count)
	below := 0.0
	for i, n := range h.buckets {
		if n == 0 || below+float64(n) < rank {
			below += float64(n)
			continue
		}
		if i == base.LatencyBuckets-1 {
			return h.max // the last bucket has no upper bound
		}
		low := time.Duration(0)
		if i > 0 {
			low = base.LatencyBound(i - 1)
		}
		d := low + time.Duration(float64(base.LatencyBound(i)-low)*(rank-below)/float64(n))
		return min(d, h.max)
	}
	return h.max
}
