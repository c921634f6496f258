package node

import (
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	alertRequests = "request_ids_dropped"
	// requestAlertTime is how long the alert stays active after request IDs were last dropped, so that it does not flap between bursts
	// of writes.
	requestAlertTime = 10 * time.Minute

	alertRequestSpace = "request_ids_filling"
	// maxRequestMemory is the space for request IDs in an in-memory cache. With a data directory, they may take half of the disk.
	maxRequestMemory = 256 << 20
)

// checkDroppedRequests raises an alert if the per-shard limit makes shards drop request IDs before their retention ends. The default limits
// before base.Format070 raise no alert: they are only a best effort, and a few thousand writes per second exceed them.
func (n *Node) checkDroppedRequests() {
	drop, limits := n.host.LastRequestDrop(), n.requestOptions()
	bestEffort := !n.host.UsesFormat(base.Format070) && limits == base.ShortRequestLimits()
	if bestEffort || drop == nil || time.Since(drop.At) > requestAlertTime {
		n.metrics.Clear(alertRequests)
		return
	}
	n.metrics.Raise(alertRequests, fmt.Sprintf("shard %d reached its limit of %d request IDs and dropped some after %v instead of %v, "+
		"so a later retry is applied again", drop.Shard, limits.PerShard, drop.Age.Round(time.Second), limits.Retention))
}

// checkRequestSpace enforces the limit on the space that request IDs take, unless their number per shard is limited. It raises an alert
// at half of the space limit. resample makes it measure the space again.
func (n *Node) checkRequestSpace(resample bool) {
	used, allowed := n.host.RequestBytes(resample), int64(maxRequestMemory)
	if n.cfg.Dir != "" {
		allowed = n.store.DiskSize() / 2
	}
	bounded := allowed > 0 && n.host.RequestLimits().PerShard == base.NoRequestLimit
	n.host.SetRequestsFull(bounded && used >= allowed)
	if !bounded || used < allowed/2 {
		n.metrics.Clear(alertRequestSpace)
		return
	}
	n.metrics.Raise(alertRequestSpace, fmt.Sprintf("the request IDs of the last %v take about %d MiB; at %d MiB, writes with a new ID are rejected",
		n.host.RequestLimits().Retention, used>>20, allowed>>20))
}
