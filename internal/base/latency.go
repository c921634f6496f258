package base

import (
	"math/bits"
	"time"
)

// Latencies are counted in log-linear buckets: each power of two of nanoseconds has four buckets of equal
// width, so the bounds of a bucket differ by at most a quarter. Bucket i counts the latencies above the bound of bucket
// i-1, up to its own bound. The first bucket counts everything up to 128 ns, and the last everything above 36 minutes.
const (
	latencySubBits = 2
	latencyMinBits = 7
	latencyMaxBits = 41
	LatencyBuckets = 1 + (latencyMaxBits-latencyMinBits)<<latencySubBits + 1
)

// LatencyBucket returns the bucket of a latency.
func LatencyBucket(d time.Duration) int {
	if d <= 1<<latencyMinBits {
		return 0
	}
	v := uint64(d) - 1 // an upper bound belongs to its bucket
	msb := bits.Len64(v) - 1
	if msb >= latencyMaxBits {
		return LatencyBuckets - 1
	}
	sub := int(v>>(msb-latencySubBits)) & (1<<latencySubBits - 1)
	return 1 + (msb-latencyMinBits)<<latencySubBits + sub
}

// LatencyBound returns the longest latency of bucket i.
func LatencyBound(i int) time.Duration {
	if i <= 0 {
		return 1 << latencyMinBits
	}
	power, sub := (i-1)>>latencySubBits, (i-1)&(1<<latencySubBits-1)
	low := time.Duration(1) << (latencyMinBits + power)
	return low + low>>latencySubBits*time.Duration(sub+1)
}
