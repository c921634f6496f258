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
	// lookupTimeout bounds a DNS lookup. A system whose first name servers are down asks the last one only after 10 s. Dial gives
	// up sooner, and finds the result when it is called again.
	lookupTimeout = 20 * time.Second
	// freshLookupWait is how long Dial waits for a fresh lookup before it uses the cached addresses of a host.
	freshLookupWait = 300 * time.Millisecond
	// maxHosts bounds the number of cached hosts.
	maxHosts = 1024
)

// names resolves the host names of nodes and caches the results, so that known nodes stay reachable while the name servers are slow
// or down.
type names struct {
	lookup func(ctx context.Context, host string) ([]string, error)
	ctx    context.Context // context of all lookups; canceled by close
	cancel context.CancelFunc
	wg     sync.WaitGroup // the running lookups

	mu    sync.Mutex // protects hosts and the fields of its values
	hosts map[string]*host
}

func newNames() *names {
	n := &names{lookup: net.DefaultResolver.LookupHost, hosts: map[string]*host{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// close cancels the running lookups and waits for them. Later lookups fail.
func (n *names) close() {
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.wg.Wait()
}

// host is the cached state of one host name.
type host struct {
	ips     []string      // result of the last successful lookup
	err     error         // error of the last lookup
	pending chan struct{} // closed when the running lookup finishes; nil if none is running
}

// resolve returns the IP addresses of a host, in the order in which to try them. It falls back to cached addresses if the lookup
// is slow, or fails for a reason other than that the name does not exist.
func (n *names) resolve(ctx context.Context, name string) ([]string, error) {
	if _, err := netip.ParseAddr(name); err == nil || name == "" {
		return []string{name}, nil
	}
	h, known, ended := n.begin(name)
	if h == nil {
		return nil, net.ErrClosed
	}
	timeout := (<-chan time.Time)(nil)
	if len(known) > 0 {
		timer := time.NewTimer(freshLookupWait)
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

// begin starts a lookup unless one is already running. It returns the host, its cached addresses, and a channel that is closed when
// the lookup finishes. The host is nil after close.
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

// ipSeparator is the separator in an address of the form "host:port@ip", which Each returns. Dial connects to the IP address, and
// verifies the certificate against the host.
const ipSeparator = "@"

// Each expands a name that leads to several nodes, such as that of a Kubernetes service, into one address for Dial per IP
// address, in sorted order. It returns nil unless the host has several IP addresses of one family.
func (m *Mux) Each(ctx context.Context, addr string) []string {
	name, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil
	}
	ips, err := m.names.resolve(ctx, name)
	if err != nil {
		return nil
	}
	var v4, v6 []string
	for _, ip := range ips {
		if strings.Contains(ip, ":") {
			v6 = append(v6, addr+ipSeparator+ip)
		} else {
			v4 = append(v4, addr+ipSeparator+ip)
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
