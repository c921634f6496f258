package server

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/security"
)

// findCertifiedName returns the name to advertise for a node whose certificate does not list its IP address: other nodes
// would reject that address. It returns "" for every other node.
func (c *config) findCertifiedName(ctx context.Context) string {
	name, m := c.nameInCertificate(ctx), c.machine()
	if c.tuning.tlsServerName != "" && !m.isCalled(name) {
		return "" // a name in a shared certificate may be that of a service, which leads only here until more nodes start
	}
	return name
}

// nameInCertificate returns a name of this machine that the certificate lists in place of its IP address.
func (c *config) nameInCertificate(ctx context.Context) string {
	files, listening := c.cluster.tls, net.ParseIP(c.listenAddress)
	if c.advertise != "" || files.cert == "" || listening == nil || listening.IsLoopback() {
		return ""
	}
	loaded, err := security.LoadTLS(files.cert, files.key, files.ca)
	if err != nil { // Open reports it
		return ""
	}
	cert, m := loaded.Certificates[0].Leaf, c.machine()
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if listening.IsUnspecified() {
		return m.nameIn(ctx, cert, c.seedHosts()...)
	}
	if cert.VerifyHostname(c.listenAddress) == nil {
		return ""
	}
	m.addresses = []net.IP{listening}
	return m.firstOwnName(ctx, cert, c.seedHosts())
}

// seedHosts returns the hosts of the seeds, in their order.
func (c *config) seedHosts() (hosts []string) {
	for _, seed := range flagvalue.List(c.cluster.seeds) {
		if host, _, err := net.SplitHostPort(seed); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// nameIn returns a name of the certificate that resolves only to this machine. It prefers the names that the other servers
// evidently use: its own among the seeds, and then one in the domain of a seed. A short name may exist only in this machine's
// hosts file.
func (m *thisMachine) nameIn(ctx context.Context, cert *x509.Certificate, seedHosts ...string) string {
	if slices.ContainsFunc(cert.IPAddresses, net.IP.IsGlobalUnicast) {
		return ""
	}
	// A seed may be the name of a service that leads only here so far, so a name has to begin with the node's or the machine's.
	likeSeeds := slices.DeleteFunc(slices.Concat(seedHosts, cert.DNSNames), func(name string) bool {
		usedBySeeds := slices.ContainsFunc(seedHosts, func(host string) bool { return host == name || sameDomain(name, host) })
		return !usedBySeeds || !m.isCalled(name)
	})
	if name := m.firstOwnName(ctx, cert, slices.Concat(likeSeeds, []string{m.nodeID, m.hostname}, cert.DNSNames)); name != "" {
		return name
	}
	if onNetwork := slices.ContainsFunc(m.addresses, net.IP.IsGlobalUnicast); !onNetwork {
		return ""
	}
	// Its DNS record may come later, or lead to a NAT.
	for _, name := range append(likeSeeds, m.nodeID) {
		if cert.VerifyHostname(name) == nil && isNameOf(name, m.nodeID) {
			return name
		}
	}
	return ""
}

// firstOwnName returns the first name that the certificate covers and that resolves only to this machine. The name of a
// service also resolves to others.
func (m *thisMachine) firstOwnName(ctx context.Context, cert *x509.Certificate, names []string) string {
	for _, name := range names {
		isHostName := name != "localhost" && !strings.Contains(name, "*") && net.ParseIP(name) == nil
		if !isHostName || cert.VerifyHostname(name) != nil {
			continue
		}
		// Debian maps the machine's own name to a loopback address.
		if at := m.locate(ctx, name); at == onInterface || (at == onLoopback && m.isCalled(name)) {
			return name
		}
	}
	return ""
}

// isCalled reports whether name is the node's ID or the machine's host name, with or without a domain.
func (m *thisMachine) isCalled(name string) bool {
	return isNameOf(name, m.nodeID) || isNameOf(name, m.hostname)
}

// isNameOf reports whether name is host, with or without a domain.
func isNameOf(name, host string) bool {
	return host != "" && strings.HasPrefix(strings.ToLower(name)+".", strings.ToLower(host)+".")
}

// sameDomain reports whether two names have a domain, and the same one.
func sameDomain(a, b string) bool {
	_, first, _ := strings.Cut(a, ".")
	_, second, _ := strings.Cut(b, ".")
	return first != "" && strings.EqualFold(first, second)
}
