package inflight

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// Tasks owns short-lived goroutines. The zero value is ready for use. It is safe for concurrent use.
type Tasks struct {
	base.Yielder // lets a proposer yield to its callers before the next batch

	mu      sync.Mutex // protects closed, and keeps running.Add from racing with running.Wait
	closed  bool
	running sync.WaitGroup
	ended   atomic.Int64 // number of goroutines that have finished
}

// Spawn runs fn on a new goroutine. After Close, it returns false without running fn.
func (g *Tasks) Spawn(fn func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
		go func() {
			defer g.Leave()
			fn()
		}()
	}
	return !g.closed
}

// Enter registers the calling goroutine as a task until it calls Leave. After Close, it returns false.
func (g *Tasks) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.running.Add(1)
	}
	return !g.closed
}

// Leave unregisters a goroutine that has called Enter.
func (g *Tasks) Leave() {
	g.ended.Add(1)
	g.running.Done()
}

// Close refuses new goroutines and waits for the running ones.
func (g *Tasks) Close() {
	g.refuse()
	g.running.Wait()
}

// refuse refuses new goroutines.
func (g *Tasks) refuse() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
}

// CloseWithin is like Close, but stops waiting once no goroutine has finished for the given time. The remaining goroutines keep
// running.
func (g *Tasks) CloseWithin(timeout time.Duration) {
	g.refuse()
	done := make(chan struct{})
	go func() {
		defer close(done)
		g.running.Wait()
	}()
	for ended := g.ended.Load(); ; {
		select {
		case <-done:
			return
		case <-time.After(timeout):
		}
		now := g.ended.Load()
		if now == ended {
			return
		}
		ended = now
	}
}
