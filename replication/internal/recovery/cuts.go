package recovery

import (
	"context"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Taking a cut pauses all writes. So after each cut, a node waits for cutSpacing times the length of that pause, multiplied by the
// number of nodes, within the bounds below. Even if all nodes pin views continuously, writes are then paused for only about a
// tenth of the time.
const (
	cutSpacing     = 10
	minCutInterval = 50 * time.Millisecond
	maxCutInterval = 2 * time.Second
	// failedCutInterval is the wait after a failed attempt, which may also have paused writes.
	failedCutInterval = 250 * time.Millisecond
)

// Cuts takes the cuts for the pinned views of one node, one at a time. The views that wait for the next cut share it.
type Cuts struct {
	take             func(context.Context) (*Cut, error)
	replicalessNodes func() int
	turn             chan time.Time // holds the earliest time of the next cut; empty while a goroutine has taken the turn
	background       context.Context
	cancel           context.CancelFunc
	owners           sync.WaitGroup

	mu   sync.Mutex // protects next and sharedCut.views, and keeps owners from starting after Close
	next *sharedCut // not started yet, so it will contain all writes acknowledged so far; may be nil
}

// sharedCut is a cut with the views that use it or wait for it.
type sharedCut struct {
	views int
	drop  context.CancelFunc
	ready chan struct{} // closed when cut or err is set
	cut   *Cut
	err   error
}

// NewCuts returns a Cuts that calls take for each cut. outsiders returns the number of nodes without replicas, which may take cuts
// too but hold no part of them.
func NewCuts(take func(context.Context) (*Cut, error), outsiders func() int) *Cuts {
	c := &Cuts{take: take, replicalessNodes: outsiders, turn: make(chan time.Time, 1)}
	c.background, c.cancel = context.WithCancel(context.Background())
	c.turn <- time.Now()
	return c
}

// Acquire returns a cut that has every write that was acknowledged before the call. release is idempotent.
func (c *Cuts) Acquire(ctx context.Context) (_ *Cut, release func(), err error) {
	s := c.join()
	if s == nil {
		return nil, nil, base.ErrClosed
	}
	select {
	case <-s.ready:
		err = s.err
	case <-ctx.Done():
		err = base.ContextEndedError(ctx)
	}
	if err != nil {
		c.leave(s)
		return nil, nil, err
	}
	return s.cut, sync.OnceFunc(func() { c.leave(s) }), nil
}

// join adds a view to the next cut. It returns nil after Close.
func (c *Cuts) join() *sharedCut {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.background.Err() != nil {
		return nil
	}
	if c.next == nil || c.next.views == 0 {
		ctx, drop := context.WithCancel(c.background)
		s := &sharedCut{drop: drop, ready: make(chan struct{})}
		c.next = s
		c.owners.Go(func() { c.own(ctx, s) })
	}
	c.next.views++
	return c.next
}

func (c *Cuts) leave(s *sharedCut) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.views--
	if s.views == 0 {
		s.drop()
	}
}

// own runs on the goroutine that owns a cut. It takes the cut, keeps it until ctx is done, and closes it.
func (c *Cuts) own(ctx context.Context, s *sharedCut) {
	s.cut, s.err = c.takeInTurn(ctx, s)
	if ctx.Err() != nil {
		s.err = base.ErrClosed // either Close was called, or no view is left to see the error
	}
	close(s.ready)
	if s.cut != nil {
		<-ctx.Done()
		s.cut.close()
	}
}

func (c *Cuts) takeInTurn(ctx context.Context, s *sharedCut) (*Cut, error) {
	var earliest time.Time
	select {
	case earliest = <-c.turn:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { c.turn <- earliest }()
	select {
	case <-time.After(time.Until(earliest)):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c.mu.Lock()
	if c.next == s {
		c.next = nil
	}
	c.mu.Unlock()
	cut, err := c.take(ctx)
	interval := failedCutInterval
	if err == nil {
		interval = cut.snapshot.paused * time.Duration(cutSpacing*(len(cut.snapshot.nodes)+c.replicalessNodes()))
	}
	earliest = time.Now().Add(min(max(interval, minCutInterval), maxCutInterval))
	return cut, err
}

// Close releases all cuts. Their reads then fail with base.ErrClosed.
func (c *Cuts) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.owners.Wait()
}
