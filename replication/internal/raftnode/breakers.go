package raftnode

import "sync"

// After a failed connection, a circuit breaker of dragonboat drops the messages for that address, for up to two seconds. The
// breaker often goes on dropping them after the next connection has succeeded.

// resumeSending ends the pause for an address that was reached again. The next failure begins another pause.
func (n *Node) resumeSending(address string) {
	select {
	case <-n.opened:
		n.internals.resetBreakers(func(to string) bool { return to == address })
	default: // no replica has started
	}
}

// resetBreakers lets the messages for some addresses pass.
func (e hostInternals) resetBreakers(matches func(address string) bool) {
	mu := fieldPtr[sync.Mutex](e.sending, "Mutex")
	mu.Lock()
	defer mu.Unlock()
	for address, breaker := range fieldOf(e.sending, "breakers").Seq2() {
		if matches(address.String()) {
			breaker.Interface().(interface{ Reset() }).Reset()
		}
	}
}
