package node

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// lifecycle tracks whether a node can still serve, and if not, why. Its Fence trips when the node is closed or its storage fails.
type lifecycle struct {
	*diskio.Fence
	ended         atomic.Bool   // set just before the Fence trips; every call reads it, which is cheaper than checking the Fence
	onFatal       func(error)   // may be nil
	closedToCalls atomic.Bool   // set once close has stopped the node from serving
	closing       atomic.Bool   // set as soon as close is called
	closed        chan struct{} // closed when close has finished
	result        error         // the result of close
	delays        closeDelays
}

func (l *lifecycle) end(cause error) {
	l.ended.Store(true)
	l.Trip(cause)
}

// fence stops the node because its storage has failed.
func (l *lifecycle) fence(cause error) {
	err := &base.Error{Op: "storage", Shard: -1, Outcome: base.OutcomeNotApplied, Err: cause}
	l.end(err)
	if l.Err() == error(err) && l.onFatal != nil { // only if this failure is what stopped the node
		l.onFatal(err)
	}
}

// close stops the node and runs shut, once. Concurrent calls wait on a channel, because waiting for a mutex would stop the clock of a
// testing/synctest bubble.
func (l *lifecycle) close(shut func() error) error {
	if l.closing.Swap(true) {
		<-l.closed
		return l.result
	}
	defer close(l.closed)
	l.delays.finish()
	l.end(base.ErrClosed)
	l.closedToCalls.Store(true)
	l.result = shut()
	return l.result
}

// refusal returns the error that calls get once the node has stopped.
func (l *lifecycle) refusal() error {
	<-l.Tripped() // ended is set just before the Fence trips, so the cause may not be there yet
	cause := l.Err()
	if l.closedToCalls.Load() && !errors.Is(cause, base.ErrClosed) {
		return fmt.Errorf("%w, after: %v", base.ErrClosed, cause)
	}
	return cause
}
