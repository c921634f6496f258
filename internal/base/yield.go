package base

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// longYield is the duration above which a yield counts as too slow. Yields take that long when the application keeps all
	// processors busy.
	longYield = 5 * time.Millisecond
	// yieldPart limits the time spent in slow yields to about 1/yieldPart: after a slow yield of duration d, yielding is suspended for
	// yieldPart times d.
	yieldPart = 20
)

// Yielder lets other goroutines run before a batch is formed, so that the batch includes their work too. After a slow yield it does
// nothing for a while. The zero value is ready for use, and is safe for concurrent use.
type Yielder struct{ suspendedUntil atomic.Pointer[time.Time] }

// Yield lets the runnable goroutines run once.
func (y *Yielder) Yield() { y.yield(1) }

// YieldToCallers gives callers that have just received their responses time to submit their next calls, so that the next batch includes
// those. Otherwise the callers would split into two alternating halves, and each batch would be half as large. It yields several times,
// because one yield is too short for callers that run on another processor.
func (y *Yielder) YieldToCallers() { y.yield(3) }

func (y *Yielder) yield(times int) {
	began := time.Now()
	if y.suspended(began) {
		return
	}
	for range times {
		runtime.Gosched()
		if now := time.Now(); y.suspendIfSlow(now.Sub(began), now) {
			return
		}
	}
}

// suspended reports whether yielding is currently suspended.
func (y *Yielder) suspended(now time.Time) bool {
	until := y.suspendedUntil.Load()
	return until != nil && now.Before(*until)
}

// suspendIfSlow reports whether the yields so far, which have taken d, were too slow. If so, it suspends yielding.
func (y *Yielder) suspendIfSlow(d time.Duration, now time.Time) bool {
	if d > longYield {
		until := now.Add(yieldPart * d)
		y.suspendedUntil.Store(&until)
	}
	return d > longYield
}
