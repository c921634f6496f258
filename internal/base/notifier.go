package raftnode

import "sync"

// LeaderNotifier notifies waiters when the leader of a shard may have changed.
type LeaderNotifier struct {
	mu sync.Mutex    // protects ch
	ch chan struct{} // closed by the next Notify; nil: there are no waiters
}

// Changed returns a channel that is closed at the next change.
func (t *LeaderNotifier) Changed() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ch == nil {
		t.ch = make(chan struct{})
	}
	return t.ch
}

// Notify wakes all waiters.
func (t *LeaderNotifier) Notify() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ch != nil {
		close(t.ch)
		t.ch = nil
	}
}
