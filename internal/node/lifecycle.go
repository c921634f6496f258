package node

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// lifecycle is whether a node can still serve, and if not, why. Its Fence trips when the node is closed,
// or when its storage has failed.
type lifecycle struct {
	*diskio.Fence
	ended   atomic.Bool // set just before the Fence trips; cheaper to ask, as every call does
	onFatal func(error) // may be nil
	left    atomic.Bool // close was called
	once    sync.Once   // of close
	result  error       // of close

	logger    *slog.Logger
	closing   chan struct{} // closed when close is called
	abandoned atomic.Bool   // close has given up waiting for a callback
}

func (l *lifecycle) end(cause error) {
	l.ended.Store(true)
	l.Trip(cause)
}

// fence ends the node because its storage has failed.
func (l *lifecycle) fence(cause error) {
	err := &base.Error{Op: "storage", Shard: -1, Outcome: base.OutcomeNotApplied, Err: cause}
	l.end(err)
	if l.Err() == error(err) && l.onFatal != nil { // it has not ended before
		l.callBack("OnFatal", func() { l.onFatal(err) })
	}
}

// callBack runs a callback of the program, and waits for it. Close waits for the goroutines that come here, so it leaves a callback
// behind that hangs, or that calls Close itself. No callback follows then, since OnAlert gets one call at a time.
func (l *lifecycle) callBack(name string, callback func()) {
	if l.abandoned.Load() {
		return
	}
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		callback()
	}()
	select {
	case <-returned:
		return
	case <-l.closing:
	}
	select {
	case <-returned:
	case <-time.After(outsideTimeout):
		l.abandoned.Store(true)
		l.logger.Warn("a callback blocks, or has called Close; the node is closed without waiting for it", "callback", name)
	}
}

// close ends the node and runs shut, once.
func (l *lifecycle) close(shut func() error) error {
	l.once.Do(func() {
		l.end(base.ErrClosed)
		l.left.Store(true)
		close(l.closing)
		l.result = shut()
	})
	return l.result
}

// refusal returns what calls get once the node has ended.
func (l *lifecycle) refusal() error {
	<-l.Tripped() // ended is set a moment earlier
	cause := l.Err()
	if l.left.Load() && !errors.Is(cause, base.ErrClosed) {
		return fmt.Errorf("%w, after: %v", base.ErrClosed, cause)
	}
	return cause
}
