package mux

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// acceptPause is how long to wait after Accept has failed, for instance because
// the process has no file descriptor left.
const acceptPause = 50 * time.Millisecond

// refusalBytes is how much input from a refused peer is read and discarded. It exceeds the size of a TLS ClientHello.
const refusalBytes = 16 << 10

func (m *Mux) accept() {
	for {
		conn, err := m.listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			m.logRefusal(m.listener.Addr(), err)
			time.Sleep(acceptPause)
		default:
			a, err := m.admit(conn)
			if err == nil {
				m.wg.Go(func() { m.serve(a) })
				continue
			}
			m.logRefusal(conn.RemoteAddr(), err)
			conn.Close()
		}
	}
}

// admit records an accepted connection, unless there are too many or the Mux is closed.
func (m *Mux) admit(conn net.Conn) (*incoming, error) {
	a := &incoming{raw: conn, since: time.Now()}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.accepted++
	if m.mu.closed {
		m.mu.refused++
		return nil, net.ErrClosed
	}
	if len(m.mu.conns) >= m.limits.maxConns || !m.evictLocked(a.since) {
		m.mu.refused++
		return nil, ErrBusy
	}
	a.handshake = m.mu.handshakes.PushBack(a)
	m.mu.conns[a] = struct{}{}
	return a, nil
}

// evictLocked reports whether another handshake may start. If the limit is reached, it makes room by closing the oldest
// handshake, provided that it is at least evictAfter old. REQUIRES: mu is held.
func (m *Mux) evictLocked(now time.Time) bool {
	if m.mu.handshakes.Len() < m.limits.maxHandshakes {
		return true
	}
	oldest := m.mu.handshakes.Front().Value.(*incoming)
	if now.Sub(oldest.since) < m.limits.evictAfter {
		return false
	}
	m.endHandshakeLocked(oldest)
	oldest.raw.Close()
	return true
}

// endHandshakeLocked removes a connection from the unfinished handshakes. REQUIRES: mu
// is held.
func (m *Mux) endHandshakeLocked(a *incoming) {
	if a.handshake != nil {
		m.mu.handshakes.Remove(a.handshake)
		a.handshake = nil
	}
}

// serve performs the handshake of an accepted connection, runs its service's handler, and closes the connection.
func (m *Mux) serve(a *incoming) {
	defer m.remove(a)
	conn, s, err := m.handshake(a)
	if err != nil {
		m.logRefusal(a.raw.RemoteAddr(), err)
		m.letPeerRead(a.raw, err)
		return
	}
	defer s.wg.Done()
	defer conn.Close()
	s.handle(conn)
}

// handshake authenticates the peer, reads its hello and answers it.
func (m *Mux) handshake(a *incoming) (net.Conn, *service, error) {
	if err := a.raw.SetDeadline(time.Now().Add(m.limits.handshakeTimeout)); err != nil {
		return nil, nil, err
	}
	conn, err := a.raw, error(nil)
	if m.serverTLS != nil {
		if conn, err = m.acceptTLS(a.raw); err != nil {
			return nil, nil, m.refuse(a.raw, err)
		}
	}
	kind, err := readHello(conn)
	if err == nil && kind == kindName {
		if _, err = conn.Write(m.introduction()); err == nil {
			kind, err = readHello(conn)
		}
	}
	if err != nil {
		return nil, nil, m.refuse(conn, m.classify(err))
	}
	s := m.assign(a, kind, conn)
	if s == nil {
		return nil, nil, m.refuse(conn, notServed(kind))
	}
	err = answer(conn, answerOK)
	if err == nil {
		err = a.raw.SetDeadline(time.Time{})
	}
	if err != nil {
		s.wg.Done()
		return nil, nil, err
	}
	return conn, s, nil
}

// notServed returns the error for a kind that has no service. A running node serves all kinds that its version uses, so a missing
// service for one of those means that the node is starting or stopping.
func notServed(kind byte) error {
	if checkKind(kind) != nil || kind == KindRPC {
		return fmt.Errorf("%w: kind %d", ErrNotServed, kind)
	}
	return fmt.Errorf("%w: kind %d", errNotRunning, kind)
}

// classify categorizes the error of a hello or its answer. In TLS 1.3, the peer may reject our certificate only after the
// handshake has completed on this side, so the error may come from TLS.
func (m *Mux) classify(err error) error {
	if m.serverTLS == nil {
		return err
	}
	return classifyTLSError(err)
}

// refuse sends the peer the reason for a refusal, if the protocol has an answer for it, and returns fault.
func (m *Mux) refuse(conn net.Conn, fault error) error {
	if a, ok := answerTo(fault); ok {
		_ = answer(conn, a) // the caller logs the fault in any case
	}
	return fault
}

func answer(conn net.Conn, last byte) error {
	g := newGreeting(last)
	_, err := conn.Write(g[:])
	return err
}

// letPeerRead waits until a refused peer has read the answer. If the connection were closed with unread input, TCP would reset it
// and discard the answer.
func (m *Mux) letPeerRead(raw net.Conn, fault error) {
	if errors.Is(fault, os.ErrDeadlineExceeded) {
		return
	}
	if tcp, ok := raw.(*net.TCPConn); !ok || tcp.CloseWrite() != nil {
		return
	}
	if raw.SetReadDeadline(time.Now().Add(m.limits.refusalTimeout)) == nil {
		_, _ = io.CopyN(io.Discard, raw, refusalBytes)
	}
}

// assign registers the connection with the service for its kind, and returns that service, or nil if there is none.
func (m *Mux) assign(a *incoming, kind byte, conn net.Conn) *service {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.mu.services[kind]
	if s == nil || m.mu.closed {
		return nil
	}
	m.endHandshakeLocked(a)
	a.service = s
	a.peer = peerOf(conn, x509.ExtKeyUsageClientAuth)
	s.wg.Add(1)
	return s
}

// remove closes an accepted connection and removes it from all lists.
func (m *Mux) remove(a *incoming) {
	a.raw.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.mu.conns, a)
	m.endHandshakeLocked(a)
	if a.service == nil {
		m.mu.refused++
	}
}
