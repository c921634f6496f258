package outside

import (
	"sync"
	"time"
)

const (
	// resultTimeout is how long Get waits for a call to return. Both ends of a TLS connection may wait this long for their
	// certificates, and together have one second to open the connection.
	resultTimeout = 100 * time.Millisecond
	// askAgainAfter is how long a call may hang before Get starts another. The interval doubles with each hanging call, so a function
	// that hangs for a year leaves only about twenty goroutines.
	askAgainAfter = 10 * time.Second
)

// Latest calls a function for a value that seldom changes, and falls back to the previous result if the function is slow. Concurrent
// callers share one call.
type Latest[T any] struct {
	ask func() (T, error)

	mu         sync.Mutex // protects the fields below
	value      T
	err        error
	answered   int       // the number of the call that returned value and err
	newest     attempt   // the call that began last
	running    int       // the number of calls in progress
	silentFrom time.Time // when the current run of unanswered calls began
}

// attempt is one call of the function.
type attempt struct {
	number int
	began  time.Time
	done   chan struct{}
}

// NewLatest returns a Latest that calls ask, with first as its initial result.
func NewLatest[T any](first T, ask func() (T, error)) *Latest[T] {
	return &Latest[T]{ask: ask, value: first}
}

// Get calls the function and returns its result. If the call is slow, Get returns the previous result, which may be an error.
func (l *Latest[T]) Get() (T, error) {
	q := l.begin()
	select {
	case <-q.done:
	case <-time.After(resultTimeout - time.Since(q.began)):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.err
}

// begin returns the call to wait for. It starts a new call unless the newest one is still running and not yet overdue.
func (l *Latest[T]) begin() attempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.answered == l.newest.number {
		l.silentFrom = time.Now()
	} else if time.Since(l.newest.began)>>(l.running-1) < askAgainAfter {
		return l.newest
	}
	q := attempt{number: l.newest.number + 1, began: time.Now(), done: make(chan struct{})}
	l.newest = q
	l.running++
	var value T
	go run(func() (err error) { value, err = l.ask(); return err }, func(err error) {
		defer close(q.done)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.running--; q.number > l.answered {
			l.value, l.err, l.answered = value, err, q.number
		}
	})
	return q
}

// Silence returns how long the function has been unresponsive, or 0 if the newest call has returned.
func (l *Latest[T]) Silence() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.answered == l.newest.number {
		return 0
	}
	return time.Since(l.silentFrom)
}

// Busy implements Caller.
func (l *Latest[T]) Busy() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.running > 0
}
