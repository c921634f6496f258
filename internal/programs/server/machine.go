package server

import (
	"context"
	"net"
	"os"
	"slices"
	"time"
)

// lookupTimeout bounds the name lookups for one decision.
const lookupTimeout = 5 * time.Second

// thisMachine is what a node knows about its own names and addresses.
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

// location is where a host name or an IP address leads.
type location int

const (
	unresolved  location = iota
	onLoopback           // at least one address is a loopback address, and all are this machine's
	onInterface          // all addresses are those of this machine's network interfaces
	elsewhere            // at least one address is not this machine's
)

func (l location) isHere() bool { return l == onLoopback || l == onInterface }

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
