package mux

import (
	"crypto/x509"
	"net"
	"slices"
)

// Reachable returns an address at which other nodes can dial the port. A host name is kept as it is, because certificates may
// list only names. If the port listens on all interfaces, Reachable chooses one IP address, and logs a warning if other nodes
// cannot use it.
func (m *Mux) Reachable() string { return m.cfg.reachable(m.Addr(), net.InterfaceAddrs) }

// reachable implements Reachable for a port that listens on the given address. interfaces returns the addresses of this machine.
func (c *Config) reachable(listening string, interfaces func() ([]net.Addr, error)) string {
	host, port, err := net.SplitHostPort(listening)
	if err != nil {
		return listening
	}
	if name, _, err := net.SplitHostPort(c.Listen); err == nil && name != "" && net.ParseIP(name) == nil {
		return net.JoinHostPort(name, port)
	}
	if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() {
		return listening
	}
	addrs, err := interfaces()
	if err != nil { // such as under systemd without AF_NETLINK
		c.Logger.Error("cannot list this machine's addresses; listen on a specific address, or set an advertise address", "error", err)
	}
	certified, checked := c.certifiedIPs()
	if c.ServerName != "" { // a shared certificate may list the address of a load-balanced service, which leads to any node
		certified = slices.DeleteFunc(certified, func(ip net.IP) bool { return !slices.ContainsFunc(ipsOf(addrs), ip.Equal) })
	}
	ip := chooseIP(addrs, certified)
	switch {
	case ip.IsLoopback():
		c.Logger.Warn("this machine has no network address yet, so other machines cannot reach this node; restart it once it has one, or set an advertise address", "advertised", ip)
	case checked && !slices.ContainsFunc(certified, ip.Equal):
		c.Logger.Warn("other nodes will reject this node because its certificate lists none of this machine's addresses; "+
			"advertise a host that the certificate lists", "advertised", ip)
	}
	return net.JoinHostPort(ip.String(), port)
}

// certifiedIPs returns the global unicast IP addresses in this node's certificate. checked reports whether peers will verify the
// dialed address against that certificate. It is false if the certificate is not available here, or if peers verify a fixed
// ServerName.
func (c *Config) certifiedIPs() (ips []net.IP, checked bool) {
	if c.TLS == nil {
		return nil, false
	}
	cfg, err := c.credentials()
	if err != nil || cfg.ServerName != c.ServerName || len(cfg.Certificates) == 0 || len(cfg.Certificates[0].Certificate) == 0 {
		return nil, false
	}
	own, err := x509.ParseCertificate(cfg.Certificates[0].Certificate[0])
	if err != nil {
		return nil, false
	}
	return slices.DeleteFunc(own.IPAddresses, func(ip net.IP) bool { return !ip.IsGlobalUnicast() }), c.ServerName == ""
}

// chooseIP returns the address to advertise. It prefers an address from the certificate, because other nodes accept no other. The
// first address of a machine is often unsuitable: it may belong to a container bridge or the other IP family, or be a temporary
// IPv6 address.
func chooseIP(interfaces []net.Addr, certified []net.IP) net.IP {
	own := ipsOf(interfaces)
	if i := slices.IndexFunc(own, func(ip net.IP) bool { return slices.ContainsFunc(certified, ip.Equal) }); i >= 0 {
		return own[i]
	}
	if len(certified) == 1 { // assume that the machine gets it later, or is behind NAT; several addresses may belong to several nodes
		return certified[0]
	}
	if i := slices.IndexFunc(own, net.IP.IsGlobalUnicast); i >= 0 {
		return own[i]
	}
	if i := slices.IndexFunc(own, net.IP.IsLoopback); i >= 0 {
		return own[i]
	}
	return net.IPv4(127, 0, 0, 1)
}

func ipsOf(interfaces []net.Addr) (ips []net.IP) {
	for _, a := range interfaces {
		if n, ok := a.(*net.IPNet); ok {
			ips = append(ips, n.IP)
		}
	}
	return ips
}
