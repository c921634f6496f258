package loadgen

import (
	"sync"
	"time"
)

// writePause finds the longest part of a window in which no write succeeded. Latencies do not show it if calls fail at once.
// It is safe for concurrent use.
type writePause struct {
	mu      sync.Mutex
	last    time.Duration // of the latest success, since the start of the window
	longest time.Duration
}

// note records a successful write, or the end of the window, and returns the longest pause so far.
func (p *writePause) note(during window, at time.Time) time.Duration {
	offset := min(at.Sub(during.from), during.to.Sub(during.from))
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest = max(p.longest, offset-p.last)
	p.last = max(p.last, offset)
	return p.longest
}
