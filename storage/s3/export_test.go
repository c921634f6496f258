package s3

import (
	"context"
	"net"
)

// DialOnly sends all connections of the store, including those for credentials, to one address, whatever their host.
func (s *Store) DialOnly(address string) {
	s.transport.Proxy = nil
	s.transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}
