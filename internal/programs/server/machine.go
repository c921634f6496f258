package server

import (
	"context"
	"net"
	"os"
	"slices"
	"time"
)

// lookupTimeout bounds the DNS lookups for locating one host, or for choosing the address that this node advertises.
const lookupTimeout = 5 * time.Second

// thisMachine holds the names and addresses of the machine that the server runs on.
type thisMachine struct {
	nodeID    string
	hostname  string
	addresses []net.IP
	lookup    func(ctx context.Context, network, host string) ([]net.IP, error)
}

func (c *config) machine() thisMachine {
	m := thisMachine{nodeID: c.nodeID, lookup: net.DefaultResolver.LookupIP}
	m.hostname, _ = os.Hostname()
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok {
			m.addresses = append(m.addresses, n.IP)
		}
	}
	return m
}

// location says whether a host name or an IP address refers to this machine.
type location int

const (
	unresolved  location = iota
	onLoopback           // at least one address is a loopback address, and all are this machine's
	onInterface          // all addresses are those of this machine's network interfaces
	elsewhere            // at least one address is not this machine's
)

func (l location) isHere() bool { return l == onLoopback || l == onInterface }

// locate resolves host, and compares its addresses with those of this machine.
func (m *thisMachine) locate(ctx context.Context, host string) location {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := m.lookup(ctx, "ip", host)
	foreign := func(ip net.IP) bool { return !ip.IsLoopback() && !slices.ContainsFunc(m.addresses, ip.Equal) }
	switch {
	case err != nil:
		return unresolved
	case slices.ContainsFunc(ips, foreign):
		return elsewhere
	case slices.ContainsFunc(ips, net.IP.IsLoopback):
		return onLoopback
	}
	return onInterface
}
