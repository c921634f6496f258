package raftnode

import (
	"reflect"
	"sync"
)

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

// A copy that fails or is refused trips the same breaker, though the node may be well. If that node is needed for a majority, each
// attempt would cost all groups their leaders. So only a failure of the connection for messages begins a pause.

// connectionEvents takes the place of dragonboat's ITransportEvent, which only informs a listener that we do not have. Unlike that
// listener it is called at once, and nothing else waits for it.
type connectionEvents struct{ node *Node }

// ConnectionEstablished implements ITransportEvent.
func (connectionEvents) ConnectionEstablished(string, bool) {}

// ConnectionFailed implements ITransportEvent. The breaker has just tripped.
func (e connectionEvents) ConnectionFailed(address string, ofCopy bool) {
	if ofCopy {
		e.node.resumeSending(address)
	}
}

// listenToConnections has the transport tell a listener of its connections. REQUIRES: no replica has started.
func (e hostInternals) listenToConnections(listener connectionEvents) {
	events := e.field("transport").FieldByName("sysEvents")
	reflect.NewAt(events.Type(), events.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(listener))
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
