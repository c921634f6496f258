package outside

import (
	"sync"
	"time"
)

const (
	// answerPatience is how long a Latest waits for an answer. Both ends of a connection may wait so long, and have a second to open it.
	answerPatience = 100 * time.Millisecond
	// askAgainAfter is the age of an unanswered call at which another begins. The time doubles with each call that hangs, so a
	// year of silence leaves some twenty goroutines.
	askAgainAfter = 10 * time.Second
)

// Latest asks a function for a value that seldom changes. Concurrent callers share one call.
type Latest[T any] struct {
	ask func() (T, error)

	mu         sync.Mutex // protects the rest
	value      T
	err        error
	answered   int       // the number of the call that has given value and err
	newest     question  // the call that began last
	running    int       // calls
	silentFrom time.Time // the begin of the wait for the newest call, and for those that it has replaced
}

// question is one call of the function.
type question struct {
	number int
	began  time.Time
	done   chan struct{}
}

// NewLatest returns a Latest whose function has answered with first.
func NewLatest[T any](first T, ask func() (T, error)) *Latest[T] {
	return &Latest[T]{ask: ask, value: first}
}

// Get calls the function. If the answer is late, Get returns the answer before, which may be an error.
func (l *Latest[T]) Get() (T, error) {
	q := l.begin()
	select {
	case <-q.done:
	case <-time.After(answerPatience - time.Since(q.began)):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.err
}

// begin returns the call to wait for.
func (l *Latest[T]) begin() question {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.answered == l.newest.number {
		l.silentFrom = time.Now()
	} else if time.Since(l.newest.began)>>(l.running-1) < askAgainAfter {
		return l.newest
	}
	q := question{number: l.newest.number + 1, began: time.Now(), done: make(chan struct{})}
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

// Silence returns for how long an answer has been awaited; 0 if none is.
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
