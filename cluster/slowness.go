package cluster

import (
	"context"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/slowness"
)

// slownessLoop compares the speed of this node with that of others.
func (c *Cluster) slownessLoop(ctx context.Context) {
	c.slowness.Run(ctx, slowness.Config{
		Self: c.cfg.NodeID, Pool: c.pool, Address: c.router.address, Method: methodSlowness, Echo: streamEcho,
		Syncs: c.host.Load().LogSyncs, SlowReads: c.host.Load().Store.Watchdog().SlowReads,
		Peers: c.slownessPeers, Alert: c.cfg.Alert,
	})
}

// slownessPeers implements slowness.Config.Peers. It adds the members that are running but lose large packets. Gossip misses
// those, because its TLS handshakes need large packets.
func (c *Cluster) slownessPeers() (up []string, mayYield bool) {
	up, mayYield = c.gossipView().Peers(c.catalog.State(), c.cfg.NodeID)
	up = append(up, c.presence.losingPackets()...)
	slices.Sort(up)
	return slices.Compact(up), mayYield
}
