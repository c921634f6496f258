package recovery

import "sync"

// gate is passed by goroutines that apply entries, unless the node is paused. A pause lasts as long as requests
// between nodes take, and ends on another goroutine than it began, so a gate is a condition and no mutex.
type gate struct {
	mu      sync.Mutex // protects the rest
	changed *sync.Cond
	inside  int  // goroutines that apply entries
	closed  bool // the node is paused, or about to be
	bars    int  // calls of bar without their unbar
}

func newGate() *gate {
	g := &gate{}
	g.changed = sync.NewCond(&g.mu)
	return g
}

// Lock waits until the gate is open, and keeps it from closing until Unlock.
func (g *gate) Lock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed || g.bars > 0 {
		g.changed.Wait()
	}
	g.inside++
}

// Unlock is the end of what Lock began.
func (g *gate) Unlock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside--; g.inside == 0 && g.closed {
		g.changed.Broadcast()
	}
}

// close lets nobody in any more, and returns when nobody is inside. If the gate is closed already, it waits
// for its turn.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed {
		g.changed.Wait()
	}
	g.closed = true
	for g.inside > 0 {
		g.changed.Wait()
	}
}

// open ends what close began.
func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = false
	g.changed.Broadcast()
}

// bar lets no goroutine in until unbar. Unlike close it does not wait for those inside, which may hang in the disk.
func (g *gate) bar() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bars++
}

func (g *gate) unbar() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bars--
	g.changed.Broadcast()
}
