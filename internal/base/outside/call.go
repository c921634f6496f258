package outside

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// Grace is how long closing a node waits for application code that hangs.
const Grace = 5 * time.Second

// Start runs f in a new goroutine, and returns a channel that delivers its error. A panic or runtime.Goexit in f becomes an error.
func Start(f func() error) <-chan error {
	result := make(chan error, 1)
	go run(f, func(err error) { result <- err })
	return result
}

// WaitWithGrace waits for a result from call, for up to grace after ctx has ended. It reports whether a result arrived.
func WaitWithGrace[T any](ctx context.Context, grace time.Duration, call <-chan T) (returned bool, result T) {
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

// run calls f, and then passes its error to ended. It does so even if f panics or calls runtime.Goexit.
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

// Await waits up to Grace until no caller is busy, and reports whether all have become idle. It polls instead of using a channel,
// because the Raft engine logs from any goroutine of the process, and testing/synctest bubbles cannot share a channel.
func Await(callers ...Caller) bool {
	for began := time.Now(); slices.ContainsFunc(callers, Caller.Busy); time.Sleep(time.Millisecond) {
		if time.Since(began) >= Grace {
			return false
		}
	}
	return true
}

// maxAbandoned is the number of abandoned, still running calls at which a Group rejects new calls. It bounds their memory: a blocked TLS
// handshake holds about 100 kB.
const maxAbandoned = 256

// Group runs calls that their callers can abandon. The zero value is ready for use.
type Group struct{ running, abandoned atomic.Int32 }

// Do runs f as Start does, and returns its error. If ctx ends first, Do returns the cause of ctx and leaves f running.
func (g *Group) Do(ctx context.Context, f func() error) error {
	if hanging := g.abandoned.Load(); hanging >= maxAbandoned {
		return fmt.Errorf("%d earlier calls have not returned", hanging)
	}
	result, over := make(chan error, 1), new(atomic.Bool) // over is set by whichever comes first: f returns, or Do abandons it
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
