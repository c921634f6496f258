package recovery

import "sync"

// gate blocks the goroutines that apply entries while the node is paused. A pause lasts for several network round trips, and is
// started and stopped by different goroutines, so gate uses a condition variable rather than a mutex.
type gate struct {
	mu      sync.Mutex // protects the fields below
	changed *sync.Cond
	inside  int // number of goroutines that are applying entries
	pauses  int // number of active pauses: calls of close or closeWithoutWaiting that open has not undone
}

func newGate() *gate {
	g := &gate{}
	g.changed = sync.NewCond(&g.mu)
	return g
}

// Lock waits until the gate is open, and enters it. Several goroutines may be inside at once, and close waits for them all.
func (g *gate) Lock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.pauses > 0 {
		g.changed.Wait()
	}
	g.inside++
}

// Unlock leaves the gate.
func (g *gate) Unlock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside--; g.inside == 0 && g.pauses > 0 {
		g.changed.Broadcast()
	}
}

// close keeps further goroutines from entering, and waits until all have left. Pauses may overlap. If they were exclusive, two
// snapshots that reach the nodes in different orders would block each other, and all writes, until pauseLimit.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pauses++
	for g.inside > 0 {
		g.changed.Wait()
	}
}

// open undoes one call of close or closeWithoutWaiting.
func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pauses--
	g.changed.Broadcast()
}

// closeWithoutWaiting keeps further goroutines from entering. Unlike close, it does not wait for those inside, which may be
// blocked on a hung disk.
func (g *gate) closeWithoutWaiting() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pauses++
}
