package cache

import (
	"context"

	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/testkit/faultnet"
)

// OpenOn is OpenContext for a node of a cluster that has an endpoint in memory in place of its port, as simulated time requires.
func OpenOn(ctx context.Context, opts Options, endpoint *faultnet.Endpoint) (*Cache, error) {
	return openWith(ctx, opts, func(ctx context.Context, cfg node.Config) (*node.Node, error) {
		cfg.Cluster.Network, cfg.Cluster.Advertise = endpoint, endpoint.Addr()
		return node.Open(ctx, cfg)
	})
}
