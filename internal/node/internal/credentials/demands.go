package credentials

import (
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/renewal"
	"github.com/distributedcache/cache/security"
)

// peerRequirements holds what other nodes require of this node's certificate.
type peerRequirements struct {
	host          atomic.Pointer[string] // the host that they dial
	domain        string                 // the cluster name that they expect, if the certificate has a node URI
	requireNodeID bool
	serverName    string // the name that they verify instead of host; "" if they verify host
}

// checkRenewal returns an error if peers that accept the certificate used would refuse its replacement, next.
func (d *peerRequirements) checkRenewal(used, next *x509.Certificate) error {
	var hosts []string
	if host := d.host.Load(); host != nil && d.serverName == "" {
		hosts = append(hosts, *host)
	}
	if err := checkServerName(next, d.serverName); err != nil {
		return fmt.Errorf("the new certificate %w", err)
	}
	if err := renewal.CheckOwner(used, next, hosts...); err != nil {
		return err
	}
	cluster, _, found, err := security.NodeOf(next)
	switch {
	case err != nil:
		return err
	case d.requireNodeID && !found:
		return errors.New("the new certificate contains no node id, but RequireNodeID is set")
	case found && cluster != d.domain:
		return fmt.Errorf("the new certificate is for cluster %q, but the nodes accept only %q; issue one for that cluster, or restart all nodes together", cluster, d.domain)
	}
	return nil
}

// checkServerName returns an error if name is set and cert is not valid for it. The message is worded to follow "the certificate".
func checkServerName(cert *x509.Certificate, name string) error {
	if name == "" || cert.VerifyHostname(name) == nil {
		return nil
	}
	return fmt.Errorf("does not list %s, which Security.TLS.ServerName specifies; its DNS names are %q", name, cert.DNSNames)
}
