package mux

import (
	"maps"
	"net"
	"slices"
	"time"
)

// stalledAfter is the time without an acknowledgement after which a new connection counts against an old one. The time is shorter than
// the silence after which the connection for requests is opened anew.
const stalledAfter = time.Second

// closeStalled closes the connections of raft messages to an address that has just accepted a new connection, if they repeat their packets
// in vain. A firewall has forgotten them, or they are in the back-off after a partition. Messages go one way, so their sender would notice
// only after deadPeerAfter.
func (m *Mux) closeStalled(reached net.Addr) {
	m.mu.Lock()
	dialled := slices.Collect(maps.Keys(m.mu.dialled))
	m.mu.Unlock()
	for _, c := range dialled {
		if c.kind == KindMessages && c.raw.RemoteAddr().String() == reached.String() && stalledFor(c.raw) >= stalledAfter {
			c.raw.Close()
		}
	}
}
