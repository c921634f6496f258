package base

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// A Timer has TimerBuckets buckets, whose bounds grow by a factor of four from 2^10 ns (about 1 us) to 2^34 ns (about 17 s), and one
// more bucket for longer durations.
const (
	timerMinBits = 10
	TimerBuckets = 13
)

// TimerBound returns the longest duration that bucket i of a Timer counts.
func TimerBound(i int) time.Duration { return 1 << (timerMinBits + 2*i) }

// Timer is a histogram of the durations of work that serves many callers at once, such as an fsync or a log entry. The zero value is
// ready for use. Its methods may be called concurrently, and an observation costs two atomic additions. A nil Timer counts nothing.
type Timer struct {
	nanos   atomic.Int64
	buckets [TimerBuckets + 1]atomic.Uint64
}

// Observe counts one duration.
func (t *Timer) Observe(d time.Duration) {
	if t == nil {
		return
	}
	d = max(d, 0)
	i := 0
	if d > 1<<timerMinBits {
		i = min((bits.Len64(uint64(d-1))-timerMinBits+1)/2, TimerBuckets)
	}
	t.buckets[i].Add(1)
	t.nanos.Add(int64(d))
}

// Since counts the time since start.
func (t *Timer) Since(start time.Time) { t.Observe(time.Since(start)) }

// Timings are the counts of a Timer at one moment.
type Timings struct {
	Count   uint64
	Sum     time.Duration
	Buckets [TimerBuckets + 1]uint64 // not cumulative; the last bucket counts durations above all bounds
}

// Read returns the counts.
func (t *Timer) Read() (now Timings) {
	if t == nil {
		return now
	}
	for i := range t.buckets {
		now.Buckets[i] = t.buckets[i].Load()
		now.Count += now.Buckets[i]
	}
	now.Sum = time.Duration(t.nanos.Load())
	return now
}

// Add returns the sum of t and other.
func (t Timings) Add(other Timings) Timings {
	t.Count += other.Count
	t.Sum += other.Sum
	for i, n := range other.Buckets {
		t.Buckets[i] += n
	}
	return t
}
