package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// Pool sends requests to other nodes. It is safe for concurrent use.
type Pool struct {
	cfg    Config
	ctx    context.Context // ends with the pool
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup
	calls  sync.Pool // of *call, to be used again

	// mu protects what follows, and the state of the endpoints.
	mu        sync.RWMutex
	endpoints map[string]*endpoint // nil once the pool is closed
}

// endpoint is what a pool knows of one address. Pool.mu protects what follows
// current.
type endpoint struct {
	pool     *Pool
	addr     string
	current  atomic.Pointer[clientChannel] // takes the calls; nil if there is none
	attempt  *attempt                      // to connect, under way
	failures int                           // in a row
	retryAt  time.Time
	lastErr  error
}

// attempt is one attempt to connect. err is set before done is closed.
type attempt struct {
	done chan struct{}
	err  error
}

// NewPool returns a Pool. It opens connections when they are needed.
func NewPool(cfg Config) *Pool {
	p := &Pool{cfg: cfg.withDefaults(), endpoints: map[string]*endpoint{}}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	return p
}

// Close closes all connections and answers all waiting calls. Later calls fail
// with base.ErrClosed.
func (p *Pool) Close() {
	p.mu.Lock()
	p.endpoints = nil
	p.mu.Unlock()
	p.cancel(base.ErrClosed)
	p.wg.Wait()
}

// Call has the node at addr answer a request, which must not change until Call
// returns. The answer belongs to the caller. When ctx ends, Call returns at
// once and the handler's context is cancelled.
//
// What the handler answered as an error comes back matching the same sentinel.
// A *CallError says that there was no answer, and whether the request may have
// been executed. base.ErrOverloaded, from either side, says that it was not;
// base.ErrTooLarge that the request exceeds MaxMessageBytes.
func (p *Pool) Call(ctx context.Context, addr string, method uint8, request []byte) (reply []byte, err error) {
	err = p.with(ctx, addr, len(request), func(s *clientChannel) (err error) {
		reply, err = s.call(ctx, method, request)
		return err
	})
	return reply, err
}

// Probe is Call for a caller that takes a failure for the absence of the node. Neither the pause after an earlier failure nor an old
// connection that breaks shows that, so Probe connects anew. The request has to be idempotent.
func (p *Pool) Probe(ctx context.Context, addr string, method uint8, request []byte) ([]byte, error) {
	for first := true; ; first = false {
		p.endPause(addr)
		reply, err := p.Call(ctx, addr, method, request)
		if failure, unanswered := errors.AsType[*CallError](err); !first || !unanswered || !failure.Sent || ctx.Err() != nil {
			return reply, err
		}
	}
}

// endPause lets the next call to an address try to connect.
func (p *Pool) endPause(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.endpoints[addr]; e != nil {
		e.retryAt = time.Time{}
	}
}

// Stream has the node at addr answer in pieces, on a stream of its own. yield
// is called for each piece in order, which is valid until yield returns; while
// it runs, the other side is held back. An error of yield ends the stream and
// is returned as it is. Other errors are those of Call.
func (p *Pool) Stream(ctx context.Context, addr string, method uint8, request []byte, yield func(piece []byte) error) error {
	return p.with(ctx, addr, len(request), func(s *clientChannel) error { return s.stream(ctx, method, request, yield) })
}

// with calls f with a channel to addr, and with another one if that is retired.
func (p *Pool) with(ctx context.Context, addr string, size int, f func(*clientChannel) error) error {
	if size > p.cfg.MaxMessageBytes {
		return fmt.Errorf("%w: request of %d bytes, at most %d are allowed", base.ErrTooLarge, size, p.cfg.MaxMessageBytes)
	}
	if ctx.Err() != nil {
		return &CallError{Addr: addr, Err: context.Cause(ctx)}
	}
	e, err := p.endpoint(addr)
	if err != nil {
		return err
	}
	for {
		s, err := e.channel(ctx)
		if err != nil {
			return err
		}
		if err = f(s); err != errRetired { //nolint:errorlint // never wrapped
			return err
		}
		e.current.CompareAndSwap(s, nil)
	}
}

// endpoint returns the endpoint of an address.
func (p *Pool) endpoint(addr string) (*endpoint, error) {
	p.mu.RLock()
	e := p.endpoints[addr]
	p.mu.RUnlock()
	if e != nil {
		return e, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.endpoints == nil {
		return nil, base.ErrClosed
	}
	if len(p.endpoints) >= p.cfg.MaxPeers {
		for addr, e := range p.endpoints { // drop those without a connection
			if e.current.Load() == nil && e.attempt == nil && time.Now().After(e.retryAt) {
				delete(p.endpoints, addr)
			}
		}
	}
	if len(p.endpoints) >= p.cfg.MaxPeers {
		return nil, fmt.Errorf("%w: connections to %d addresses", base.ErrOverloaded, len(p.endpoints))
	}
	if p.endpoints[addr] == nil {
		p.endpoints[addr] = &endpoint{pool: p, addr: addr}
	}
	return p.endpoints[addr], nil
}

// channel returns a channel that takes calls. While the address is known not to
// answer it fails at once.
func (e *endpoint) channel(ctx context.Context) (*clientChannel, error) {
	for {
		if s := e.current.Load(); s != nil {
			return s, nil
		}
		a, err := e.connect()
		if a != nil {
			select {
			case <-a.done:
				err = a.err
			case <-ctx.Done():
				err = context.Cause(ctx)
			}
		}
		if err != nil {
			return nil, &CallError{Addr: e.addr, Err: err}
		}
	}
}

// connect returns the attempt to wait for, or nil if there is a channel.
func (e *endpoint) connect() (*attempt, error) {
	p := e.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.endpoints == nil:
		return nil, base.ErrClosed
	case e.attempt != nil || e.current.Load() != nil:
		return e.attempt, nil
	case time.Now().Before(e.retryAt):
		return nil, e.lastErr
	}
	return e.dialLocked(), nil
}

// dialLocked begins an attempt. If it succeeds, the channel that there was takes no more calls.
func (e *endpoint) dialLocked() *attempt {
	p := e.pool
	a := &attempt{done: make(chan struct{})}
	e.attempt = a
	p.wg.Go(func() {
		ctx, cancel := context.WithTimeout(p.ctx, p.cfg.DialTimeout)
		defer cancel()
		s, err := dial(ctx, e)
		p.mu.Lock()
		defer p.mu.Unlock()
		e.attempt, a.err = nil, err
		if err != nil {
			e.failedLocked(err)
		} else if old := e.current.Swap(s); old != nil {
			old.retire()
		}
		close(a.done)
	})
	return a
}

// renew opens a channel in the place of one that is old, which takes calls until then.
func (e *endpoint) renew(old *clientChannel) {
	p := e.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.endpoints != nil && e.attempt == nil && e.current.Load() == old {
		e.dialLocked()
	}
}

// firstBackoff is the pause after the first failure to connect. It doubles up
// to Config.MaxBackoff.
const firstBackoff, defaultMaxBackoff = 50 * time.Millisecond, 200 * time.Millisecond

// failedLocked notes a failure, after which nothing is tried for a while.
func (e *endpoint) failedLocked(err error) {
	pause := backoff.Delay(firstBackoff, e.pool.cfg.MaxBackoff, e.failures)
	e.failures++
	e.lastErr = err
	e.retryAt = time.Now().Add(backoff.EqualJitter(pause))
}

// shortLife is a lifetime that makes the end of a channel count as a failure to
// connect: a peer that accepts connections and drops them is given pauses too.
const shortLife = time.Second

// lost notes that a channel has ended.
func (e *endpoint) lost(s *clientChannel, err error) {
	e.pool.mu.Lock()
	defer e.pool.mu.Unlock()
	if !e.current.CompareAndSwap(s, nil) || errors.Is(err, errRetired) {
		return
	}
	if errors.Is(err, errSilent) || time.Since(s.born) < shortLife {
		e.failedLocked(err)
	} else {
		e.failures = 0
	}
}
