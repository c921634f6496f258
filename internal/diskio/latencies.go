package diskio

import (
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// latencyWindow is a histogram of the latencies in the current and the previous period. The zero value is ready for use.
type latencyWindow struct {
	counts  [2][base.LatencyBuckets]atomic.Int64
	current atomic.Int32 // the index in counts of the current period
}

func (l *latencyWindow) observe(took time.Duration) {
	l.counts[l.current.Load()][base.LatencyBucket(took)].Add(1)
}

// rotate starts a new period, and discards the samples of the oldest one.
func (l *latencyWindow) rotate() {
	next := 1 - l.current.Load()
	for i := range l.counts[next] {
		l.counts[next][i].Store(0)
	}
	l.current.Store(next)
}

// p99 returns the 99th percentile, overestimated by at most a quarter, or 0 if there are no samples.
func (l *latencyWindow) p99() time.Duration {
	if i := l.p99Bucket(1); i >= 0 {
		return base.LatencyBound(i)
	}
	return 0
}

// minTailSamples is how many syncs must be slow before the disk counts as slow. An idle node syncs so rarely that its
// p99 is simply its slowest sync.
const minTailSamples = 5

// tail returns a duration that more than 1% of the samples, and at least minTailSamples, certainly exceeded.
func (l *latencyWindow) tail() time.Duration {
	if i := l.p99Bucket(minTailSamples); i > 0 {
		return base.LatencyBound(i - 1)
	}
	return 0
}

// p99Bucket returns the highest bucket such that it and those above it hold more than 1% of the samples and at least
// minSamples. It returns -1 if there are fewer samples.
func (l *latencyWindow) p99Bucket(minSamples int64) int {
	var total, above int64
	var sums [base.LatencyBuckets]int64
	for i := range sums {
		sums[i] = l.counts[0][i].Load() + l.counts[1][i].Load()
		total += sums[i]
	}
	for i := len(sums) - 1; i >= 0; i-- {
		if above += sums[i]; above >= minSamples && 100*above > total {
			return i
		}
	}
	return -1
}
