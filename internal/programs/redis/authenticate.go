package redis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"

	"github.com/distributedcache/cache"
)

// An Authenticator turns the credentials of clients into sessions, usually with [cache.Cache.AsIdentity]. Its methods are
// called concurrently, with the client's host as source. They return [cache.ErrUnauthenticated] to reject a credential.
type Authenticator interface {
	// AuthenticateToken checks the password of AUTH or HELLO.
	AuthenticateToken(ctx context.Context, token, source string) (*cache.Session, error)
	// AuthenticateCertificate checks the certificates that a TLS client has sent, leaf first. They have been verified only
	// if the listener's configuration requires it. After a rejection, the client can still use AUTH.
	AuthenticateCertificate(ctx context.Context, chain []*x509.Certificate, source string) (*cache.Session, error)
}

func (s *Server) authenticateToken(ctx context.Context, token, source string) (*cache.Session, error) {
	if s.opts.Authenticator != nil {
		return s.opts.Authenticator.AuthenticateToken(ctx, token, source)
	}
	return s.cache.AsFrom(ctx, token, source)
}

// source returns the client's address without its port, so that the connections of a host count as one caller.
func (c *conn) source() string {
	address := c.nc.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// logInWithCertificate authenticates a new or reset connection, if its client has sent a certificate.
func (c *conn) logInWithCertificate() {
	secure, ok := c.nc.(*tls.Conn)
	if !ok || c.store != nil || c.quit || c.s.opts.Authenticator == nil {
		return
	}
	chain := secure.ConnectionState().PeerCertificates
	if len(chain) == 0 {
		return
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	session, err := c.s.opts.Authenticator.AuthenticateCertificate(ctx, chain, c.source())
	switch {
	case err == nil:
		c.useSession(session, "certificate "+string(chain[0].Raw))
	case !errors.Is(err, cache.ErrUnauthenticated): // a pool would keep a connection that only ever answers NOAUTH
		c.fail(c.s.errorReply(err).Text)
	}
}
