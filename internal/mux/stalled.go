package mux

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"time"
)

// stalledAfter is how long a connection must go without a TCP acknowledgement before closeStalled closes it. It is shorter than the
// silence after which the connection for requests is reopened, so that reopening finds the stalled connections.
const stalledAfter = time.Second

// closeStalled is called when an address has just accepted a new connection. It closes the connections for Raft messages to that
// address that are retransmitting without success. Either a firewall has dropped their state, or they are in TCP's backoff after a
// partition. Messages flow in one direction only, so their sender would otherwise notice only after deadPeerAfter.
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

// explainStall returns the error for a handshake that has timed out, or nil if the caller canceled it. It tells packet loss from
// a frozen peer. The kernel of a frozen process still acknowledges all packets, and the process opens no connections. So the
// network is at fault if our packets are being retransmitted, or if the same host has connected to us but its first packet does
// not arrive.
func (m *Mux) explainStall(ctx context.Context, raw net.Conn) error {
	if !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return nil
	}
	if losesPackets(raw) || m.awaitsHelloFrom(raw.RemoteAddr()) {
		return ErrLargePackets
	}
	return ErrStalled
}

// slowHello exceeds the time that a healthy peer takes between connecting and sending its first packet.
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
