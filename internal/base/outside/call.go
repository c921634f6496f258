package outside

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// Grace is how long the closing of a node waits for code that hangs.
const Grace = 5 * time.Second

// Start runs f on a goroutine of its own, and delivers its error. A panic or runtime.Goexit of f becomes an error.
func Start(f func() error) <-chan error {
	result := make(chan error, 1)
	go run(f, func(err error) { result <- err })
	return result
}

// Outlast waits for the result of a call until ctx has ended, and then for grace more. It reports whether the call has returned.
func Outlast[T any](ctx context.Context, grace time.Duration, call <-chan T) (returned bool, result T) {
	select {
	case result = <-call:
		return true, result
	case <-ctx.Done():
	}
	select {
	case result = <-call:
		return true, result
	case <-time.After(grace):
		return false, result
	}
}

// run calls f and then ended, however f ends.
func run(f func() error, ended func(error)) {
	err := errors.New("it called runtime.Goexit")
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("it panicked: %v", cause)
		}
		ended(err)
	}()
	err = f()
}

// Caller is a Group, a Latest or a Relay.
type Caller interface {
	// Busy reports whether a call has not returned yet.
	Busy() bool
}

// Await waits until no caller is busy, for Grace at most, and reports whether none is. It polls, since the raft engine logs from
// any goroutine of the process, and a channel cannot be shared between bubbles of testing/synctest.
func Await(callers ...Caller) bool {
	for began := time.Now(); slices.ContainsFunc(callers, Caller.Busy); time.Sleep(time.Millisecond) {
		if time.Since(began) >= Grace {
			return false
		}
	}
	return true
}

// maxAbandoned is the number of hanging calls from which a Group begins no further call. A TLS handshake keeps about 100 kB.
const maxAbandoned = 256

// Group runs calls that their callers can abandon. The zero value is ready for use.
type Group struct{ running, abandoned atomic.Int32 }

// Do returns the error of f as Start does, or the cause of ctx if that ends first; f goes on then.
func (g *Group) Do(ctx context.Context, f func() error) error {
	if hanging := g.abandoned.Load(); hanging >= maxAbandoned {
		return fmt.Errorf("%d earlier calls have not returned", hanging)
	}
	result, over := make(chan error, 1), new(atomic.Bool) // over: f has returned, or its caller has left
	g.running.Add(1)
	go run(f, func(err error) {
		if over.Swap(true) {
			g.abandoned.Add(-1)
		}
		g.running.Add(-1)
		result <- err
	})
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	if over.Swap(true) {
		return <-result
	}
	g.abandoned.Add(1)
	return context.Cause(ctx)
}

// Busy implements Caller.
func (g *Group) Busy() bool { return g.running.Load() > 0 }
