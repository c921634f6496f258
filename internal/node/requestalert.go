package node

import (
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	alertRequests = "request_ids_dropped"
	// requestAlertTime is how long the alert outlasts the latest drop, so that it does not flap between bursts of writes.
	requestAlertTime = 10 * time.Minute

	alertRequestSpace = "request_ids_filling"
	// maxRequestMemory is the space for request IDs in a cache without a directory. On a disk they may take half.
	maxRequestMemory = 256 << 20
)

// lookRequests raises an alert if a count limit cuts the retention short. Before base.Format070 the default limits are only a best
// effort, which a few thousand writes per second exceed.
func (n *Node) lookRequests() {
	drop, limits := n.host.LastRequestDrop(), n.requestOptions()
	bestEffort := !n.host.UsesFormat(base.Format070) && limits == base.ShortRequestLimits()
	if bestEffort || drop == nil || time.Since(drop.At) > requestAlertTime {
		n.metrics.Clear(alertRequests)
		return
	}
	n.metrics.Raise(alertRequests, fmt.Sprintf("shard %d reached its limit of %d request IDs and dropped some after %v instead of %v, "+
		"so a later retry is applied again", drop.Shard, limits.PerShard, drop.Age.Round(time.Second), limits.Retention))
}

// lookRequestSpace bounds the space of request IDs, unless a count limit does. It alerts at half of that bound.
func (n *Node) lookRequestSpace(resample bool) {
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
