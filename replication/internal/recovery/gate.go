package recovery

import "sync"

// gate is passed by goroutines that apply entries, unless the node is paused. A pause lasts as long as requests
// between nodes take, and ends on another goroutine than it began, so a gate is a condition and no mutex.
type gate struct {
	mu      sync.Mutex // protects the rest
	changed *sync.Cond
	inside  int // goroutines that apply entries
	bars    int // calls of bar or close without their open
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
	for g.bars > 0 {
		g.changed.Wait()
	}
	g.inside++
}

// Unlock is the end of what Lock began.
func (g *gate) Unlock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside--; g.inside == 0 && g.bars > 0 {
		g.changed.Broadcast()
	}
}

// close lets nobody in any more, and returns when nobody is inside. Pauses may overlap. If they took turns, two
// snapshots that reach the nodes in different orders would block each other, and all writes, until pauseLimit.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bars++
	for g.inside > 0 {
		g.changed.Wait()
	}
}

// open ends what close or bar began.
func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bars--
	g.changed.Broadcast()
}

// bar lets no goroutine in until open. Unlike close it does not wait for those inside, which may hang in the disk.
func (g *gate) bar() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bars++
}
