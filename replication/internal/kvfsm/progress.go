package kvfsm

import (
	"sync"
	"sync/atomic"
)

// Progress is a number that only rises, such as the index up to which entries are visible. One goroutine
// at a time raises it, any number wait for it. The zero value is ready for use.
type Progress struct {
	reached atomic.Uint64
	waiting atomic.Int32 // len(mu.readers); lets Reach skip the mutex while it is 0

	mu struct {
		sync.Mutex
		readers []reader
	}
}

type reader struct {
	number uint64
	ready  chan struct{}
}

// Reached returns the number.
func (p *Progress) Reached() uint64 { return p.reached.Load() }

// Await returns a channel that is closed once the number is reached, or nil if it has been reached already. A caller that stops
// waiting early must pass the channel to Forget.
func (p *Progress) Await(number uint64) <-chan struct{} {
	if p.Reached() >= number {
		return nil
	}
	ready := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting.Add(1) // before the second check, because Reach stores the number and then loads waiting
	if p.Reached() >= number {
		p.waiting.Add(-1)
		return nil
	}
	p.mu.readers = append(p.mu.readers, reader{number, ready})
	return ready
}

// Reach raises the number and wakes the readers that wait for it.
func (p *Progress) Reach(number uint64) {
	p.reached.Store(number)
	if p.waiting.Load() > 0 {
		p.release(func(r reader) bool { return r.number <= number })
	}
}

// Forget ends the wait for a channel that Await has returned.
func (p *Progress) Forget(ready <-chan struct{}) {
	p.release(func(r reader) bool { return r.ready == ready })
}

// release wakes the readers that match.
func (p *Progress) release(which func(reader) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := p.mu.readers[:0]
	for _, r := range p.mu.readers {
		if which(r) {
			close(r.ready)
		} else {
			kept = append(kept, r)
		}
	}
	clear(p.mu.readers[len(kept):])
	p.waiting.Store(int32(len(kept)))
	p.mu.readers = kept
}
