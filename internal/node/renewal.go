package node

import (
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/renewal"
	"github.com/distributedcache/cache/security"
)

// peerDemands is what other nodes expect of the certificate of this one.
type peerDemands struct {
	host          atomic.Pointer[string] // what they dial
	domain        string                 // the cluster that they want certificates to name, if these name any
	requireNodeID bool
}

// refusal returns why other nodes that accept one certificate would refuse the next.
func (d *peerDemands) refusal(used, next *x509.Certificate) error {
	var hosts []string
	if host := d.host.Load(); host != nil {
		hosts = append(hosts, *host)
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
