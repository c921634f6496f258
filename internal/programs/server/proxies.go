package server

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// forwardedFor is the header in which each proxy adds whom it has the request from.
const forwardedFor = "X-Forwarded-For"

// proxyList has the addresses of proxies whose forwardedFor is believed.
type proxyList []netip.Prefix

// parseProxies reads --trusted-proxies, with commas between.
func parseProxies(s string) (all proxyList, err error) {
	for _, text := range flagvalue.List(s) {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			addr, err := netip.ParseAddr(text)
			if err != nil || addr.Zone() != "" {
				return nil, fmt.Errorf("invalid proxy %q; expected an address such as 10.0.0.7 or a network such as 10.0.0.0/24", text)
			}
			prefix = netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
		}
		all = append(all, prefix.Masked())
	}
	return all, nil
}

func (p proxyList) has(addr netip.Addr) bool {
	return slices.ContainsFunc(p, func(prefix netip.Prefix) bool { return prefix.Contains(addr.Unmap().WithZone("")) })
}

// Client returns where a request comes from: the last address that no trusted proxy has. What stands before it in the
// header was sent by the client, which can send what it likes.
func (p proxyList) Client(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !p.has(from.Addr()) {
		return r.RemoteAddr
	}
	client := r.RemoteAddr
	hops := strings.Split(strings.Join(r.Header.Values(forwardedFor), ","), ",")
	for _, hop := range slices.Backward(hops) {
		hop = strings.TrimSpace(hop)
		at, err := netip.ParseAddrPort(hop)
		if err != nil { // it has no port, and 0 is one that is not known
			var addr netip.Addr
			addr, err = netip.ParseAddr(strings.Trim(hop, "[]"))
			at = netip.AddrPortFrom(addr, 0)
		}
		if err != nil {
			return client
		}
		if client = at.String(); !p.has(at.Addr()) {
			return client
		}
	}
	return client
}
