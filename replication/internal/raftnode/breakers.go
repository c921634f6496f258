package raftnode

import (
	"reflect"
	"sync"
)

// After a failed connection, dragonboat's circuit breaker for that address drops all messages for up to two seconds. The
// breaker often keeps dropping them after the next connection has succeeded.

// resumeSending resets the circuit breaker of an address that is reachable again. The next failure trips it again.
func (n *Node) resumeSending(address string) {
	select {
	case <-n.opened:
		n.internals.resetBreakers(func(to string) bool { return to == address })
	default: // no replica has started
	}
}

// A snapshot transfer that fails or is refused trips the same breaker, although the receiving node may be healthy. If that node is
// needed for a quorum, each failed transfer would make all groups lose their leaders. So the breaker stays tripped only after a
// failure of the connection that carries Raft messages.

// connectionEvents replaces dragonboat's implementation of ITransportEvent, which only forwards events to a system event
// listener that we do not configure. Unlike such a listener, connectionEvents is called synchronously, and nothing else waits for it.
type connectionEvents struct{ node *Node }

// ConnectionEstablished implements ITransportEvent.
func (connectionEvents) ConnectionEstablished(string, bool) {}

// ConnectionFailed implements ITransportEvent. The breaker has just tripped.
func (e connectionEvents) ConnectionFailed(address string, forSnapshot bool) {
	if forSnapshot {
		e.node.resumeSending(address)
	}
}

// listenToConnections makes dragonboat's transport report its connection events to listener. REQUIRES: no replica has started.
func (e hostInternals) listenToConnections(listener connectionEvents) {
	events := e.field("transport").FieldByName("sysEvents")
	reflect.NewAt(events.Type(), events.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(listener))
}

// resetBreakers resets the circuit breakers of the matching addresses, so that messages are sent to them again.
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
