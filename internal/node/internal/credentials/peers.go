package credentials

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/security"
)

// Peers admits or refuses other nodes by the identity in their certificates. The TLS handshake has already verified that the
// certificates come from a trusted CA.
type Peers struct {
	// domain is the cluster name that a certificate must contain, if it has a node URI.
	domain  string
	require bool                            // certificates must have a node URI
	named   string                          // the node ID in this node's own certificate; "" if it has none
	cluster atomic.Pointer[cluster.Cluster] // nil until this node has joined its cluster
	// presented maps each node ID to the validity of the certificate that the node presented last.
	presented sync.Map
	unknown   map[string]bool // the nodes that were not participants at the last call of ForgetGone
}

// validity is the time in which a certificate is valid.
type validity struct{ from, until time.Time }

// NewPeers returns the Peers of a node. It takes the cluster name from the node's own certificate if possible, so that name may
// differ from Cluster.Name. With RequireNodeID, the certificate must also contain the node's ID. If *id is empty, it is set from
// there.
func NewPeers(cfg Config, source *Source, id *string) (*Peers, error) {
	p := &Peers{domain: cfg.Cluster, require: cfg.RequireNodeID}
	own, err := source.Certificate()
	if own == nil {
		return p, err
	}
	if err := checkServerName(own, cfg.ServerName); err != nil {
		return nil, fmt.Errorf("%w: this node's certificate %w", base.ErrInvalid, err)
	}
	domain, node, found, err := security.NodeOf(own)
	switch {
	case err != nil:
		return nil, err
	case found:
		p.domain, p.named = domain, node
	}
	if !p.require {
		return p, nil
	}
	*id = cmp.Or(*id, node)
	if !found || node != *id {
		return nil, fmt.Errorf("%w: RequireNodeID: this node's certificate must contain the URI %s", base.ErrInvalid, security.NodeURI(p.domain, *id))
	}
	return p, nil
}

// Joined makes Verify refuse the nodes that c has removed. It logs a warning if this node's certificate contains the ID of
// another node, because removals are recorded by node ID.
func (p *Peers) Joined(c *cluster.Cluster, logger *slog.Logger) {
	p.cluster.Store(c)
	if id := c.NodeID(); p.named != "" && p.named != id {
		logger.Warn("this node's certificate identifies a different node, so it stays valid if this node is removed; issue one for this node's id", "node", id, "certificate", p.named)
	}
}

// Verify returns an error if the node that presents a certificate must be refused.
func (p *Peers) Verify(cert *x509.Certificate) error {
	domain, node, found, err := security.NodeOf(cert)
	switch {
	case err != nil:
		return err
	case !found && p.require:
		return fmt.Errorf("%w: the certificate contains no node id, but this node sets RequireNodeID", base.ErrInvalid)
	case !found:
		return nil
	case domain != p.domain:
		return fmt.Errorf("%w: the certificate is for node %q of cluster %q, but this is cluster %q", base.ErrInvalid, node, domain, p.domain)
	}
	p.presented.Store(node, validity{from: cert.NotBefore, until: cert.NotAfter})
	if c := p.cluster.Load(); c != nil {
		return c.Expelled(node, cert.NotBefore)
	}
	return nil
}

// Expired returns the nodes whose last presented certificates have expired, each with the time of expiry.
func (p *Peers) Expired(now time.Time) map[string]time.Time {
	expired := map[string]time.Time{}
	for node, valid := range p.presented.Range {
		if end := valid.(validity).until; now.After(end) {
			expired[node.(string)] = end
		}
	}
	return expired
}

// ForgetGone drops the records of nodes that were not participants of the cluster at both this call and the previous one.
// Otherwise the records would pile up, because every new pod may have its own certificate.
func (p *Peers) ForgetGone(participants []string) {
	unknown := map[string]bool{}
	for key := range p.presented.Range {
		switch node := key.(string); {
		case slices.Contains(participants, node):
		case p.unknown[node]:
			p.presented.Delete(node)
		default:
			unknown[node] = true
		}
	}
	p.unknown = unknown
}

// CertifiedSince implements cluster.Config.CertifiedSince.
func (p *Peers) CertifiedSince(node string) (since time.Time, shown bool) {
	valid, shown := p.presented.Load(node)
	if !shown {
		return time.Time{}, false
	}
	return valid.(validity).from, true
}
