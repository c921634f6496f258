package mux

import (
	"fmt"
	"net/netip"
	"syscall"

	"github.com/distributedcache/cache/internal/base"
)

// control runs on each socket before it listens or connects. It receives the address after name resolution, so the address that it
// checks is the one that is used.
func (c *Config) control(_, address string, raw syscall.RawConn) error {
	if c.Insecure && !isLoopback(address) {
		return fmt.Errorf("%w: Insecure requires a loopback address, but %s is not one; configure TLS certificates, or use 127.0.0.1 or ::1", base.ErrInvalid, address)
	}
	return tune(raw, deadPeerAfter)
}

// isLoopback reports whether an address with a port is in 127.0.0.0/8 or is ::1. It returns false for a wildcard address, and for an
// address that cannot be parsed.
func isLoopback(address string) bool {
	ap, err := netip.ParseAddrPort(address)
	return err == nil && ap.Addr().Unmap().IsLoopback()
}
