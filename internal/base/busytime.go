package base

import (
	"sync"
	"time"
)

// BusyTime accumulates the time during which at least one activity is in progress. Overlapping activities count once, so the total
// never grows faster than real time. The zero value is ready for use, and the methods may be called concurrently. A nil BusyTime
// measures nothing.
type BusyTime struct {
	mu      sync.Mutex // protects the fields below
	running int
	since   time.Time // when running last rose above 0
	total   time.Duration
}

// Begin records the start of an activity. now must be the current time.
func (b *BusyTime) Begin(now time.Time) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running++; b.running == 1 {
		b.since = now
	}
}

// End records the end of an activity that was started with Begin.
func (b *BusyTime) End(now time.Time) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running--; b.running == 0 {
		b.total += max(now.Sub(b.since), 0)
	}
}

// Total returns the busy time so far, including that of activities still in progress.
func (b *BusyTime) Total() time.Duration {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running == 0 {
		return b.total
	}
	return b.total + max(time.Since(b.since), 0)
}
