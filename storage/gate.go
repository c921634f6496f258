package storage

import (
	"sync"
	"sync/atomic"
)

// gate counts the running uses of the engine, so that Close can wait for them. Unlike a read lock of an RWMutex, it is reentrant:
// once the gate is shut, Enter fails instead of blocking until Close has finished.
type gate struct {
	// state is twice the number of users inside, plus one when shut.
	state   atomic.Int64
	once    sync.Once
	drained chan struct{} // closed when the gate is shut and empty
}

// newGate returns an open gate.
func newGate() *gate { return &gate{drained: make(chan struct{})} }

// Enter reports whether the gate is open; if so, Leave must follow.
func (g *gate) Enter() bool {
	if g.state.Add(2)&1 == 0 {
		return true
	}
	g.Leave()
	return false
}

// Leave ends what Enter began.
func (g *gate) Leave() {
	if g.state.Add(-2) == 1 {
		g.once.Do(func() { close(g.drained) })
	}
}

// IsShut reports whether Shut was called.
func (g *gate) IsShut() bool { return g.state.Load()&1 == 1 }

// Shut closes the gate and waits until everyone has left.
func (g *gate) Shut() {
	if g.state.Or(1) == 0 {
		g.once.Do(func() { close(g.drained) })
	}
	<-g.drained
}
