package outside

import (
	"sync"
	"time"
)

// Shared lets callers share an expensive check while it runs, and its result for a while afterwards. The zero value is ready for use.
type Shared[T any] struct {
	mu   sync.Mutex // a leaf lock; protects last
	last *Run[T]
}

// Run is one execution of a shared check.
type Run[T any] struct {
	done chan struct{}

	mu      sync.Mutex // a leaf lock; protects the fields below
	result  T
	ended   time.Time
	fetched time.Time // when a caller first got the result
}

// Join returns the current run. If there is none, it begins one and reports that the caller must finish it.
// A result expires lifetime after it was first fetched, or unfetchedLifetime after its end if nobody has fetched it.
func (s *Shared[T]) Join(lifetime, unfetchedLifetime time.Duration) (run *Run[T], mustFinish bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != nil && s.last.current(lifetime, unfetchedLifetime) {
		return s.last, false
	}
	s.last = &Run[T]{done: make(chan struct{})}
	return s.last, true
}

func (r *Run[T]) current(lifetime, unfetchedLifetime time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.ended.IsZero():
		return true
	case r.fetched.IsZero():
		return time.Since(r.ended) < unfetchedLifetime
	}
	return time.Since(r.fetched) < lifetime
}

// Finish ends the run with its result.
func (r *Run[T]) Finish(result T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result, r.ended = result, time.Now()
	close(r.done)
}

// Done is closed when the run has ended.
func (r *Run[T]) Done() <-chan struct{} { return r.done }

// Result waits for the end of the run, and returns its result.
func (r *Run[T]) Result() T {
	<-r.done
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fetched.IsZero() {
		r.fetched = time.Now()
	}
	return r.result
}
