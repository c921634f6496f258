package node

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/security"
)

const (
	alertCertificate = "certificate_expires"
	alertRenewal     = "certificate_unused"
)

// lookCertificate tells of certificates that are about to expire, and of files with new ones that cannot be used.
// failed is the result of the look before: files that are being replaced do not fit for a moment.
func (n *Node) lookCertificate(failed error) error {
	message := ""
	cfg, err := n.cfg.Cluster.credentials()
	if err != nil {
		message = "the certificate of this node cannot be had, without which it reaches no other: " + err.Error()
	} else {
		message = alerting.ExpiryMessage(security.Chain(cfg, n.cfg.Clock()), n.cfg.Clock())
	}
	end := n.certificateEnds()
	n.certificateExpired.Store(end != nil && n.cfg.Clock().After(*end))
	n.alert(alertCertificate, message, message != "")
	if cfg == nil || n.cfg.Cluster.CheckRenewal == nil {
		return nil
	}
	unused := n.cfg.Cluster.CheckRenewal(cfg)
	if unused == nil || failed != nil {
		n.alert(alertRenewal, fmt.Sprintf("the files with the certificate of this node cannot be used, so it goes on with what they had before: %v", unused), unused != nil)
	}
	return unused
}

// certificateEnds returns the earliest end in the chain of this node's certificate; nil if it has none. While that cannot
// be had, as from files in which it has expired, the last end that was known counts.
func (n *Node) certificateEnds() (end *time.Time) {
	cfg, err := n.cfg.Cluster.credentials()
	if err != nil || cfg == nil {
		return n.certificateEnd.Load()
	}
	if chain := security.Chain(cfg, n.cfg.Clock()); len(chain) > 0 {
		end = new(security.Expiry(chain))
	}
	n.certificateEnd.Store(end)
	return end
}

// credentials returns what the node shows to others; nil if it has nothing.
func (cc *ClusterConfig) credentials() (*tls.Config, error) {
	if cc == nil || cc.TLS == nil {
		return nil, nil
	}
	return cc.TLS()
}

// certificate returns the certificate of the node; nil if it has none that can be read here, as when
// a function chooses it.
func (cc *ClusterConfig) certificate() (*x509.Certificate, error) {
	cfg, err := cc.credentials()
	if err != nil || cfg == nil || len(cfg.Certificates) == 0 || len(cfg.Certificates[0].Certificate) == 0 {
		return nil, err
	}
	if leaf := cfg.Certificates[0].Leaf; leaf != nil {
		return leaf, nil
	}
	leaf, _ := x509.ParseCertificate(cfg.Certificates[0].Certificate[0])
	return leaf, nil
}
