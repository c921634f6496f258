package node

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/distributedcache/cache/security"
)

const (
	alertCertificate = "certificate_expires"
	alertRenewal     = "certificate_unused"
	// certificateAlarm is how long before its end a certificate is told of, or in the last
	// quarter of its life if that is shorter. Another CA has to be made known to all nodes first, which takes longer.
	certificateAlarm = 14 * 24 * time.Hour
	issuerAlarm      = 30 * 24 * time.Hour
)

// lookCertificate tells of certificates that are about to expire, and of files with new ones that cannot be used.
// failed is the result of the look before: files that are being replaced do not fit for a moment.
func (n *Node) lookCertificate(failed error) error {
	message := ""
	cfg, err := n.cfg.Cluster.credentials()
	if err != nil {
		message = "the certificate of this node cannot be had, without which it reaches no other: " + err.Error()
	} else {
		message = expiryMessage(security.Chain(cfg, n.cfg.Clock()), n.cfg.Clock())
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

// expiryMessage returns what is to be said of the first certificate of a chain to expire; "" if there is time.
func expiryMessage(chain []*x509.Certificate, now time.Time) string {
	var first *x509.Certificate
	what, do := "", ""
	for i, c := range chain {
		alarm := issuerAlarm
		if i == 0 {
			alarm = certificateAlarm
		}
		if c.NotAfter.Sub(now) >= min(alarm, c.NotAfter.Sub(c.NotBefore)/4) || first != nil && !c.NotAfter.Before(first.NotAfter) {
			continue
		}
		if first, what, do = c, "the certificate of this node", "renew it"; i > 0 {
			what = fmt.Sprintf("the certificate of the CA %q, which that of this node depends on,", c.Subject)
			do = "add a new CA to the CA files of all nodes, and then renew their certificates with it"
		}
	}
	if first == nil {
		return ""
	}
	left, until := first.NotAfter.Sub(now), first.NotAfter.UTC().Format(time.RFC3339)
	if left <= 0 {
		return fmt.Sprintf("%s expired at %s: the node reaches no other one; now %s, on all nodes", what, until, do)
	}
	return fmt.Sprintf("%s expires at %s, in %v; %s before, or the node is cut off", what, until, left.Round(time.Minute), do)
}
