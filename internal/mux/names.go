package mux

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// lookupTimeout is how long a lookup may take: a system whose first name servers are down asks the last one
	// after 10 s. Callers do not wait as long; they find its result when they dial again.
	lookupTimeout = 20 * time.Second
	// newestTimeout is how long a known address is not used while a newer one may come.
	newestTimeout = 300 * time.Millisecond
	// maxHosts bounds the hosts that are remembered.
	maxHosts = 1024
)

// names looks up the hosts of nodes and remembers where they were. So nodes that have known one another are reached
// while the name servers are slow or down.
type names struct {
	lookup func(ctx context.Context, host string) ([]string, error)
	ctx    context.Context // of the lookups; ended by close
	cancel context.CancelFunc
	wg     sync.WaitGroup // the lookups

	mu    sync.Mutex // protects hosts and what is in them
	hosts map[string]*host
}

func newNames() *names {
	n := &names{lookup: net.DefaultResolver.LookupHost, hosts: map[string]*host{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// close ends the lookups. Later ones fail.
func (n *names) close() {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.wg.Wait()
}

type host struct {
	ips     []string      // of the last lookup that succeeded
	err     error         // of the last lookup
	pending chan struct{} // closed when the lookup that is under way has ended; nil if there is none
}

// of returns the IP addresses of a host, in the order in which they are to be tried.
func (n *names) of(ctx context.Context, name string) ([]string, error) {
	if _, err := netip.ParseAddr(name); err == nil || name == "" {
		return []string{name}, nil
	}
	h, known, ended := n.begin(name)
	if h == nil {
		return nil, net.ErrClosed
	}
	timeout := (<-chan time.Time)(nil)
	if len(known) > 0 {
		timer := time.NewTimer(newestTimeout)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-ended:
	case <-timeout:
		return known, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Name: name, Err: context.Cause(ctx).Error(), UnwrapErr: context.Cause(ctx), IsTimeout: true}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var dns *net.DNSError
	if h.err != nil && (len(h.ips) == 0 || errors.As(h.err, &dns) && dns.IsNotFound) {
		return nil, h.err
	}
	return h.ips, nil
}

// begin starts a lookup, unless there is one. It returns what is known until ended is closed; no host after close.
func (n *names) begin(name string) (h *host, known []string, ended <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		return nil, nil, nil
	}
	h = n.hosts[name]
	if h == nil {
		if len(n.hosts) >= maxHosts {
			clear(n.hosts)
		}
		h = &host{}
		n.hosts[name] = h
	}
	if h.pending == nil {
		h.pending = make(chan struct{})
		n.wg.Go(func() { n.run(h, name) })
	}
	return h, h.ips, h.pending
}

func (n *names) run(h *host, name string) {
	ctx, cancel := context.WithTimeout(n.ctx, lookupTimeout)
	defer cancel()
	ips, err := n.lookup(ctx, name)
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.err = err; err == nil {
		h.ips = ips
	}
	close(h.pending)
	h.pending = nil
}

// pin separates an address from the one IP address of its host that is meant, as Each returns them.
const pin = "@"

// Each returns an address for each node that a name may lead to, as that of a service does, in a fixed order. It is
// nil unless the host has several IP addresses of one family.
func (m *Mux) Each(ctx context.Context, addr string) []string {
	name, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil
	}
	ips, err := m.names.of(ctx, name)
	if err != nil {
		return nil
	}
	var v4, v6 []string
	for _, ip := range ips {
		if strings.Contains(ip, ":") {
			v6 = append(v6, addr+pin+ip)
		} else {
			v4 = append(v4, addr+pin+ip)
		}
	}
	if len(v6) > len(v4) {
		v4 = v6
	}
	if len(v4) < 2 {
		return nil
	}
	slices.Sort(v4)
	return v4
}
