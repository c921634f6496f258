package alerting

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/renewal"
)

// caExpiryLeadTime is how long before the expiry of a CA certificate the alert is raised, but no earlier than the last quarter of its
// lifetime. Replacing a CA takes longer than renewing a certificate, because all nodes must first trust the new CA.
const caExpiryLeadTime = 30 * 24 * time.Hour

// ExpiryMessage returns the alert text for the certificate of a chain that expires first, or "" if none expires soon. leadTime is
// AlertOptions.CertificateExpiry. For a CA certificate, it can make the alert earlier than caExpiryLeadTime, but not later.
func ExpiryMessage(chain []*x509.Certificate, now time.Time, leadTime time.Duration) string {
	var first *x509.Certificate
	what, do := "", ""
	for i, c := range chain {
		soon := c.NotAfter.Sub(now) < max(min(caExpiryLeadTime, c.NotAfter.Sub(c.NotBefore)/4), leadTime)
		if i == 0 {
			soon = renewal.ExpiresSoon(c, now, leadTime)
		}
		earliest := first == nil || c.NotAfter.Before(first.NotAfter)
		if !soon || !earliest {
			continue
		}
		if first, what, do = c, "the certificate of this node", "renew it"; i > 0 {
			what = fmt.Sprintf("the CA certificate %q in this node's certificate chain", c.Subject)
			do = "add a new CA to the CA files of all nodes and reissue their certificates with it"
		}
	}
	if first == nil {
		return ""
	}
	left, until := first.NotAfter.Sub(now), first.NotAfter.UTC().Format(time.RFC3339)
	if left <= 0 {
		return fmt.Sprintf("%s expired at %s, so the node cannot connect to its peers; %s, and check the other nodes too", what, until, do)
	}
	return fmt.Sprintf("%s expires at %s, in %v; %s before then, or the node cannot connect to its peers", what, until, left.Round(time.Minute), do)
}
