package transport

import (
	"sync"
	"time"
)

// fastestLifetime is how long the fastest round trip is remembered. After that, the route to the node may have changed.
const fastestLifetime = time.Minute

// RoundTrips distinguishes a congested node from a distant one by the duration of small requests. The fastest round trip measures
// the distance. Whatever the average exceeds it by is spent in queues, mostly waiting for a CPU. More requests in flight hide
// distance, but they worsen congestion, under which fewer and larger requests are faster. The zero value is ready for use, and
// is safe for concurrent use.
type RoundTrips struct {
	mu               sync.Mutex // protects the fields below
	average, fastest time.Duration
	fastestAt        time.Time
}

// Observe records a successful request.
func (r *RoundTrips) Observe(began, ended time.Time) {
	took := ended.Sub(began)
	r.mu.Lock()
	defer r.mu.Unlock()
	if took <= r.fastest || ended.Sub(r.fastestAt) > fastestLifetime {
		r.fastest, r.fastestAt = took, ended
	}
	r.average += (took - r.average) / 8
}

// Fastest returns the shortest recent round trip, or 0 if there was none.
func (r *RoundTrips) Fastest() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fastest
}

// Congestion returns the average time that requests wait in queues, or 0 if that is no longer than the fastest round trip.
func (r *RoundTrips) Congestion() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if queued := r.average - r.fastest; queued > r.fastest {
		return queued
	}
	return 0
}
