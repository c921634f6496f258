package mux

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"
)

// peerConn is an open connection whose peer has presented a certificate.
type peerConn struct {
	raw   net.Conn // closing it aborts the connection, and never blocks
	state tls.ConnectionState
	usage x509.ExtKeyUsage // what the peer's certificate must be valid for
	since time.Time
	kind  byte // set only for dialed connections
}

// Recheck calls VerifyPeer again for the peers of all open connections, and closes the connections that it refuses. At most once per
// verifyEvery, it also verifies the peers' certificates against the current credentials, so that a peer whose CA has been removed
// loses its connections. A certificate that has merely expired since the handshake does not close a connection.
func (m *Mux) Recheck() {
	if m.serverTLS == nil {
		return
	}
	m.mu.Lock()
	open := slices.Collect(maps.Keys(m.mu.dialled))
	for a := range m.mu.conns {
		if a.peer != nil {
			open = append(open, a.peer)
		}
	}
	due := time.Since(m.mu.verified) >= m.limits.verifyEvery
	if due {
		m.mu.verified = time.Now()
	}
	m.mu.Unlock()
	open = slices.DeleteFunc(open, func(c *peerConn) bool {
		if m.cfg.VerifyPeer == nil {
			return false
		}
		err := m.cfg.VerifyPeer(c.state.PeerCertificates[0])
		if err != nil {
			m.expel(c, fmt.Errorf("%w: %w", ErrUntrusted, err))
		}
		return err != nil
	})
	if due {
		m.verifyAgain(open)
	}
}

// verifyTimeout is how long Recheck waits for the application's VerifyConnection callback. After that, the calls continue in the
// background.
const verifyTimeout = time.Second

// verifyAgain verifies open connections against the current credentials. It checks all certificate chains first, because the
// application's VerifyConnection callback may hang.
func (m *Mux) verifyAgain(open []*peerConn) {
	current, err := m.cfg.credentials()
	if err != nil {
		return // nothing to verify against; new connections report the error
	}
	verified := map[*peerConn]tls.ConnectionState{}
	for _, c := range open {
		state := c.state
		if state.VerifiedChains, err = c.chains(current); err != nil {
			m.expel(c, fmt.Errorf("%w: its certificate cannot be verified with the current CAs: %w", ErrUntrusted, err))
		} else {
			verified[c] = state
		}
	}
	ctx, cancel := context.WithTimeout(m.open, verifyTimeout)
	defer cancel()
	err = m.tlsCalls.Do(ctx, func() error {
		for c, state := range verified {
			if m.open.Err() != nil {
				break
			}
			if err := current.VerifyConnection(state); err != nil {
				m.expel(c, err)
			}
		}
		return nil
	})
	if err != nil {
		m.cfg.Logger.Warn("could not recheck all open connections with the TLS VerifyConnection callback", "error", err)
	}
}

// expel logs the reason and closes the connection of a peer that has become untrusted.
func (m *Mux) expel(c *peerConn, why error) {
	m.logRefusal(c.raw.RemoteAddr(), why)
	c.raw.Close()
}

// chains verifies the peer's certificate against the CAs of the current credentials, and returns the verified chains.
func (c *peerConn) chains(current *tls.Config) ([][]*x509.Certificate, error) {
	roots := current.ClientCAs
	if c.usage == x509.ExtKeyUsageServerAuth {
		roots = current.RootCAs
	}
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{c.usage}}
	for _, between := range c.state.PeerCertificates[1:] {
		options.Intermediates.AddCert(between)
	}
	chains, err := c.state.PeerCertificates[0].Verify(options)
	if err != nil { // the certificate may have expired since the handshake; the first attempt covers a CA renewed with the same key
		options.CurrentTime = c.since
		chains, err = c.state.PeerCertificates[0].Verify(options)
	}
	return chains, err
}

// peerOf returns the details of a connection that Recheck needs, or nil if it does not use TLS.
func peerOf(conn net.Conn, usage x509.ExtKeyUsage) *peerConn {
	c, ok := conn.(*tlsConn)
	if !ok {
		return nil
	}
	return &peerConn{raw: c.raw, state: c.ConnectionState(), usage: usage, since: time.Now()}
}

// track registers a dialed TLS connection for Recheck and closeStalled, until it is closed.
func (m *Mux) track(conn net.Conn, kind byte) {
	c, ok := conn.(*tlsConn)
	if !ok {
		return
	}
	peer := peerOf(conn, x509.ExtKeyUsageServerAuth)
	peer.kind = kind
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.dialled[peer] = struct{}{}
	c.closed = func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.mu.dialled, peer)
	}
}
