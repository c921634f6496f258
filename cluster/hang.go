package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/placement"
)

// hangLoop takes this node out of service while its disk hangs. First the node refuses to lead. Once other nodes lead all its
// groups, it withdraws: it stops serving from its replicas, and counts as down. A node that the cluster depends on therefore
// keeps serving as well as its disk allows.
// Nothing in this loop may use the disk.
func (c *Cluster) hangLoop(ctx context.Context) {
	host := c.host.Load()
	var hung, othersLed time.Time // when the disk last hung, and when others last led all groups
	for c.poll(ctx) == nil {
		if _, hangs := host.Store.Watchdog().Check(); hangs {
			hung = time.Now()
		}
		c.diskHangs.Store(time.Since(hung) < stableTime) // a failing disk tends to hang repeatedly
		if c.diskHangs.Load() && c.othersLead(ctx) {
			othersLed = time.Now()
		}
		before := c.withdrawn()
		host.Withdraw(c.diskHangs.Load() && time.Since(othersLed) < attemptTimeout) // attemptTimeout outlasts an election
		if !before && c.withdrawn() {
			c.publishMeta()
			c.server.Disconnect() // so that callers waiting for this disk retry on other nodes
		}
	}
}

// othersLead reports whether other nodes lead all groups of which this node has a replica. It fetches the catalog itself,
// because refreshLoop and followLoop may be blocked on the disk.
func (c *Cluster) othersLead(ctx context.Context) bool {
	fetch, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	if c.catalog.State().Founded() {
		c.fetchCatalog(fetch)
	}
	o := placement.Observation{State: c.catalog.State(), View: *c.gossipView()}
	c.followGroups(o.State)
	o.Answers = c.askStatus(ctx, slices.DeleteFunc(c.Members(), func(id string) bool { return id == c.cfg.NodeID || o.View.Down(id) })...)
	return o.AllLed(c.cfg.NodeID)
}

// withdrawn reports whether this node has withdrawn. It may be called before Start.
func (c *Cluster) withdrawn() bool {
	host := c.host.Load()
	return host != nil && host.Withdrawn.Load()
}
