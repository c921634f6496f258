package node

import (
	"fmt"
	"time"
)

const (
	alertRequests = "request_ids_dropped"
	// requestAlertTime is how long the alert outlasts the latest drop, so that it does not flap between bursts of writes.
	requestAlertTime = 10 * time.Minute
)

// lookRequests raises an alert if the count limit cuts a configured retention short. The default retention is only a
// best effort, and a few thousand writes per second exceed it.
func (n *Node) lookRequests() {
	drop, limits := n.host.LastRequestDrop(), n.requestOptions()
	configured := n.cfg.Requests.Configured || limits.Retention > n.cfg.Requests.Retention // here or on another node
	if !configured || drop == nil || time.Since(drop.At) > requestAlertTime {
		n.metrics.Clear(alertRequests)
		return
	}
	n.metrics.Raise(alertRequests, fmt.Sprintf("shard %d reached its limit of %d request IDs and dropped some after %v instead of %v, "+
		"so a later retry is applied again", drop.Shard, limits.PerShard, drop.Age.Round(time.Second), limits.Retention))
}
