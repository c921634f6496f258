package cluster

import (
	"context"

	"github.com/distributedcache/cache/cluster/internal/slowness"
)

// slownessLoop compares the speed of this node with that of others.
func (c *Cluster) slownessLoop(ctx context.Context) {
	c.slowness.Run(ctx, slowness.Config{
		Self: c.cfg.NodeID, Pool: c.pool, Address: c.router.address, Method: methodSlowness, Echo: streamEcho,
		Syncs: c.host.Load().LogSyncs, SlowReads: c.host.Load().Store.Watchdog().SlowReads,
		Peers: func() ([]string, bool) { return c.gossipView().Peers(c.catalog.State(), c.cfg.NodeID) },
		Alert: c.cfg.Alert,
	})
}
