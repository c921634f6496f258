package mux

import (
	"context"
	"errors"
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

// stallOf explains a handshake whose context has ended; nil if the caller has canceled it. The kernel of a frozen process
// acknowledges all packets, and the process dials nobody. So the network is at fault if our packets are repeated in vain, or if
// the same host has connected to us and its first packet does not arrive.
func (m *Mux) stallOf(ctx context.Context, raw net.Conn) error {
	if !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return nil
	}
	if losesPackets(raw) || m.awaitsHelloFrom(raw.RemoteAddr()) {
		return ErrLargePackets
	}
	return ErrStalled
}

// slowHello is longer than a peer takes from connecting to sending its first packet.
const slowHello = 250 * time.Millisecond

// awaitsHelloFrom reports whether the host of an address has opened a connection on which nothing arrives.
func (m *Mux) awaitsHelloFrom(addr net.Addr) bool {
	host := addr.(*net.TCPAddr).IP
	var late []net.Conn
	m.mu.Lock()
	for e := m.mu.handshakes.Front(); e != nil; e = e.Next() {
		in := e.Value.(*incoming)
		if in.raw.RemoteAddr().(*net.TCPAddr).IP.Equal(host) && time.Since(in.since) >= slowHello {
			late = append(late, in.raw)
		}
	}
	m.mu.Unlock()
	return slices.ContainsFunc(late, receivedNothing)
}
