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
	calls  sync.Pool // reusable *call values

	// mu protects what follows, and the state of the endpoints.
	mu        sync.RWMutex
	endpoints map[string]*endpoint // nil once the pool is closed
}

// endpoint is a pool's state for one address. Pool.mu protects the fields after current.
type endpoint struct {
	pool     *Pool
	addr     string
	current  atomic.Pointer[clientChannel] // takes the calls; nil if there is none
	attempt  *attempt                      // the connection attempt in progress, or nil
	failures int                           // consecutive connection failures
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

// Close closes all connections and fails all pending calls. Later calls fail with base.ErrClosed.
func (p *Pool) Close() {
	p.mu.Lock()
	p.endpoints = nil
	p.mu.Unlock()
	p.cancel(base.ErrClosed)
	p.wg.Wait()
}

// Call sends a request to the node at addr, and returns the response, which the caller owns. request must not be modified until
// Call returns. When ctx is done, Call returns immediately, and the handler's context is canceled.
//
// A handler's error is returned with the same sentinel. A *CallError means that there was no response, and tells whether the
// request may have been executed. base.ErrOverloaded, from either side, means that it was not executed. base.ErrTooLarge means
// that the request exceeds MaxMessageBytes.
func (p *Pool) Call(ctx context.Context, addr string, method uint8, request []byte) (reply []byte, err error) {
	err = p.with(ctx, addr, len(request), func(s *clientChannel) (err error) {
		reply, err = s.call(ctx, method, request)
		return err
	})
	return reply, err
}

// Probe is like Call, for a caller that treats a failure as proof that the node is absent. Neither the backoff after an earlier
// failure nor a stale connection proves that, so Probe skips the backoff, and retries once if a sent request gets no response.
// The request must be idempotent.
func (p *Pool) Probe(ctx context.Context, addr string, method uint8, request []byte) ([]byte, error) {
	for first := true; ; first = false {
		p.endPause(addr)
		reply, err := p.Call(ctx, addr, method, request)
		if failure, unanswered := errors.AsType[*CallError](err); !first || !unanswered || !failure.Sent || ctx.Err() != nil {
			return reply, err
		}
	}
}

// endPause cancels the backoff for addr, so that the next call tries to connect.
func (p *Pool) endPause(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.endpoints[addr]; e != nil {
		e.retryAt = time.Time{}
	}
}

// Stream sends a request to the node at addr, and calls yield for each piece of the response, in order. A piece is valid until
// yield returns, and a slow yield slows down the sender. An error from yield ends the stream, and is returned unchanged.
// Other errors are as for Call.
func (p *Pool) Stream(ctx context.Context, addr string, method uint8, request []byte, yield func(piece []byte) error) error {
	return p.with(ctx, addr, len(request), func(s *clientChannel) error { return s.stream(ctx, method, request, yield) })
}

// with calls f with a channel to addr. It retries with a new channel if f returns errRetired.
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

// channel returns a channel that accepts calls, and connects if necessary. During a backoff it fails immediately.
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

// dialLocked starts a connection attempt. If the attempt succeeds, the previous channel is retired.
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

// renew opens a replacement for an old channel, which keeps accepting calls until the replacement is ready.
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

// failedLocked records a connection failure, and starts a backoff.
func (e *endpoint) failedLocked(err error) {
	pause := backoff.Delay(firstBackoff, e.pool.cfg.MaxBackoff, e.failures)
	e.failures++
	e.lastErr = err
	e.retryAt = time.Now().Add(backoff.EqualJitter(pause))
}

// shortLife is the lifetime below which a closed channel counts as a failed connection attempt. A peer that accepts connections
// and drops them thus causes a backoff too.
const shortLife = time.Second

// lost notes that a channel has ended.
func (e *endpoint) lost(s *clientChannel, err error) {
	e.pool.mu.Lock()
	defer e.pool.mu.Unlock()
	if !e.current.CompareAndSwap(s, nil) || errors.Is(err, errRetired) {
		return
	}
	if errors.Is(err, errSilent) || time.Since(s.opened) < shortLife {
		e.failedLocked(err)
	} else {
		e.failures = 0
	}
}
