package mux

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
)

// protocol is the ALPN protocol that both sides must negotiate, so that neither mistakes another service with a certificate from the
// same CA for a node.
const protocol = "distributedcache-node"

// tlsConn is a TLS connection together with its underlying TCP connection.
type tlsConn struct {
	*tls.Conn
	raw    net.Conn
	failed atomic.Bool // a write has failed
	closed func()      // called by Close; nil for accepted connections
}

// Write implements net.Conn.
func (c *tlsConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		c.failed.Store(true)
	}
	return n, err
}

// Close implements net.Conn. It sends TLS's closing alert, unless a write has failed. In that case the alert would only block for
// seconds on a peer that is not reading.
func (c *tlsConn) Close() error {
	if c.closed != nil {
		c.closed()
	}
	if !c.failed.Load() {
		return c.Conn.Close()
	}
	err := c.raw.Close()
	_ = c.Conn.Close() // fails: raw is closed
	return err
}

// acceptTLS runs the TLS handshake of an accepted connection.
func (m *Mux) acceptTLS(raw net.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(m.open, m.limits.handshakeTimeout, os.ErrDeadlineExceeded)
	defer cancel()
	return m.shakeHands(ctx, &tlsConn{Conn: tls.Server(raw, m.serverTLS), raw: raw})
}

// dialTLS runs the TLS handshake of a dialed connection.
func (m *Mux) dialTLS(ctx context.Context, raw net.Conn, addr string) (net.Conn, error) {
	cfg, err := m.cfg.credentials()
	if err != nil {
		return nil, err
	}
	if cfg.ServerName == "" {
		cfg.ServerName = hostOf(addr)
	}
	return m.shakeHands(ctx, &tlsConn{Conn: tls.Client(raw, cfg), raw: raw})
}

// shakeHands runs a TLS handshake. It returns when ctx is done even if a callback of the credentials hangs, such as one that asks an
// HSM for a signature or checks for revocation. After an error, the caller must close the raw connection.
func (m *Mux) shakeHands(ctx context.Context, conn *tlsConn) (net.Conn, error) {
	if err := m.tlsCalls.Do(ctx, func() error { return conn.HandshakeContext(ctx) }); err != nil {
		return nil, classifyTLSError(err)
	}
	return conn, nil
}

// hostOf returns the host of an address in the form in which certificates list it.
func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	host, _, _ = strings.Cut(host, "%") // drop the zone of a link-local IPv6 address
	return host
}

// listenTLS returns the TLS configuration for accepted connections, which fetches the current credentials for each ClientHello.
func (c *Config) listenTLS() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		GetConfigForClient:     func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.credentials() },
	}
}

// credentials returns a copy of the current credentials, with the strict settings that connections between nodes require.
func (c *Config) credentials() (*tls.Config, error) {
	given, err := c.TLS()
	if err == nil {
		err = checkCredentials(given)
	}
	if err != nil {
		if errors.Is(err, base.ErrInvalid) {
			return nil, err
		}
		return nil, fmt.Errorf("%w: TLS credentials: %w", base.ErrInvalid, err)
	}
	cfg := given.Clone()
	cfg.MinVersion, cfg.MaxVersion = tls.VersionTLS13, tls.VersionTLS13
	cfg.ClientAuth = tls.RequireAndVerifyClientCert
	if cfg.RootCAs == nil {
		cfg.RootCAs = cfg.ClientCAs
	}
	if cfg.ClientCAs == nil {
		cfg.ClientCAs = cfg.RootCAs
	}
	cfg.ServerName = cmp.Or(c.ServerName, cfg.ServerName)
	cfg.NextProtos = []string{protocol}
	cfg.GetConfigForClient = nil // it would replace these settings
	// A resumed session would rely on its original verification even after the CA was replaced. Connections are few and long-lived,
	// so resumption would save little anyway.
	cfg.SessionTicketsDisabled, cfg.ClientSessionCache, cfg.WrapSession, cfg.UnwrapSession = true, nil, nil, nil
	// Small records reduce the latency of browsers. Here they would only add work to
	// the first megabyte of each snapshot.
	cfg.DynamicRecordSizingDisabled = true
	cfg.VerifyConnection = c.verify(given.VerifyConnection)
	return cfg, nil
}

// checkCredentials returns an error if the credentials are incomplete or unsafe.
func checkCredentials(given *tls.Config) error {
	switch {
	case given == nil:
		return errors.New("none are configured")
	case given.InsecureSkipVerify:
		return errors.New("InsecureSkipVerify must not be set, because nodes verify each other")
	case given.RootCAs == nil && given.ClientCAs == nil:
		// By default crypto/tls trusts the system's CAs, each of which could then issue certificates for nodes.
		return errors.New("neither RootCAs nor ClientCAs is set; one must contain the CA that signs node certificates")
	case len(given.Certificates) == 0 && (given.GetCertificate == nil || given.GetClientCertificate == nil):
		return errors.New("there is no certificate: set Certificates, or both GetCertificate and GetClientCertificate")
	}
	return nil
}

// verify returns the VerifyConnection callback, which runs on both sides after the peer's chain has been verified. next is the
// application's own callback, and may be nil.
func (c *Config) verify(next func(tls.ConnectionState) error) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != protocol {
			return ErrNotPeer
		}
		if next != nil {
			if err := next(state); err != nil {
				return fmt.Errorf("%w: %w", ErrUntrusted, err)
			}
		}
		if c.VerifyPeer == nil {
			return nil
		}
		if err := c.VerifyPeer(state.PeerCertificates[0]); err != nil {
			return fmt.Errorf("%w: %w", ErrUntrusted, err)
		}
		return nil
	}
}
