package base

import "sync"

// Notifier wakes goroutines that wait for a change. The zero value is ready for use.
type Notifier struct {
	mu sync.Mutex    // protects ch
	ch chan struct{} // closed by the next Notify; nil: there are no waiters
}

// Changed returns a channel that is closed at the next change.
func (n *Notifier) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch == nil {
		n.ch = make(chan struct{})
	}
	return n.ch
}

// Notify wakes all waiters.
func (n *Notifier) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch != nil {
		close(n.ch)
		n.ch = nil
	}
}
