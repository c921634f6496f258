package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/identity"
)

const whoamiPattern = "/api/auth/whoami"

func (c *config) identityOptions() identity.Options {
	opts := identity.Options{File: c.identitiesFile, TLS: c.apiCert != ""}
	if !c.tuning.requireNodeID {
		opts.NodeCAFile = c.cluster.tls.ca
	}
	return opts
}

// validateIdentities reports problems with --identities through fault. It reads the file only for --check. A normal start
// reads the file later, after waiting for its file system to respond, because a read from an unreachable share would hang here.
func (c *config) validateIdentities(fault func(bad bool, format string, args ...any)) {
	if c.identitiesFile == "" {
		return
	}
	fault(!c.auth, "--identities requires --auth")
	if c.check {
		err := c.identityOptions().Check()
		fault(err != nil, "--identities: %v", err)
	}
}

// openIdentities loads the identities file, if there is one, into s.identities. The caller must close s.identities.
func (s *server) openIdentities() (err error) {
	if s.identitiesFile != "" {
		s.identities, err = identity.Open(s.identityOptions(), s.log)
	}
	return err
}

// clientTLS returns the TLS configuration of the ports that authenticate clients. s.tls must not be nil.
func (s *server) clientTLS() *tls.Config {
	if s.identities == nil {
		return s.tls
	}
	return s.identities.TLS(s.tls)
}

// AuthenticateToken returns the session for a token, which is either one of the cache's own tokens or an OIDC token.
func (s *server) AuthenticateToken(ctx context.Context, token, source string) (*cache.Session, error) {
	if s.identities == nil || !identity.IsToken(token) {
		return s.as(ctx, token, source)
	}
	return s.asIdentity(ctx, s.identities.Token(ctx, token, source))
}

// AuthenticateCertificate returns the session for a client certificate. The server asks clients for one only with --identities.
func (s *server) AuthenticateCertificate(ctx context.Context, chain []*x509.Certificate, source string) (*cache.Session, error) {
	return s.asIdentity(ctx, s.identities.Certificate(chain, source))
}

// identify authenticates a request, and returns its session and its token, if any. A token takes precedence over a certificate.
func (s *server) identify(r *http.Request) (session *cache.Session, token string, err error) {
	if len(r.Header["Authorization"]) == 0 && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		if err := checkDirectRequest(r); err != nil {
			return nil, "", err
		}
		session, err = s.AuthenticateCertificate(r.Context(), r.TLS.PeerCertificates, r.RemoteAddr)
		return session, "", err
	}
	if token, err = bearer(r); err != nil {
		return nil, "", err
	}
	session, err = s.AuthenticateToken(r.Context(), token, r.RemoteAddr)
	return session, token, err
}

// checkDirectRequest returns an error for a request that a proxy, or a browser on another web site, sends on behalf of someone
// else. A client certificate must not authenticate such a request.
func checkDirectRequest(r *http.Request) error {
	if len(r.Header["X-Forwarded-For"])+len(r.Header["Forwarded"]) > 0 {
		return refusedf(cache.ErrUnauthenticated, "a client certificate does not authenticate a forwarded request; send a token")
	}
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return refusedf(cache.ErrUnauthenticated, "a client certificate does not authenticate a request from another web site; send a token")
	}
	return nil
}

// whoami handles GET /api/auth/whoami, and returns the caller's principal. With the parameter details, it adds the caller's
// permissions and the names of the node and the cluster, from which the console decides what to show.
func (s *server) whoami(_ context.Context, q asked) (any, error) {
	p := cache.Principal{Name: "process"} // the audit log's name for a caller without a session
	if s.auth {
		p = sessionOf(q.Request).Principal()
	}
	out := map[string]any{"name": p.Name, "roles": orEmpty(p.Roles)}
	query := parseQuery(q.Request, "details")
	if !query.flag("details") {
		return out, query.err
	}
	may := func(need cache.Access) bool { return !s.auth || sessionOf(q.Request).Allows(need, cache.All()) }
	somewhere := func(need cache.Access) bool { return !s.auth || sessionOf(q.Request).AllowsSomewhere(need) }
	out["may"] = map[string]bool{
		"operate": may(cache.MayOperate), "monitor": may(cache.MayOperate | cache.MayMonitor), "backup": may(cache.MayOperate | cache.MayBackup),
		"read": somewhere(cache.MayRead), "write": somewhere(cache.MayWrite), "read_all": may(cache.MayRead),
	}
	out["node"] = cmp.Or(s.stored.NodeID, s.node())
	out["cluster_id"] = s.stored.ClusterID
	out["cluster"] = cmp.Or(s.alertCluster, s.tuning.clusterName)
	return out, nil
}
