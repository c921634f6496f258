package cache

import (
	"time"

	"github.com/distributedcache/cache/internal/eviction"
)

// EvictWholeLabel is the node label "cache.evict-whole". While any member has it with the value
// "true", an [EvictionRule] removes only whole primaries, whatever their size. Put it in
// Options.Labels of every node, so that it applies from the start and while other nodes are down.
const EvictWholeLabel = eviction.WholeLabel // "cache.evict-whole"

// Member describes one node of a cluster, as seen by the node that called [Cache.Members].
type Member struct {
	// ID is the node's Options.NodeID.
	ID string
	// Labels are the node's last known labels. See Options.Labels and [Cache.SetLabel].
	Labels map[string]string
	// Started is when the node was opened, by its own clock. All nodes report the same value.
	// It is zero until the node has responded, and for a node whose release predates Members.
	Started time.Time
	// Serving reports whether the node responds, is not closing or fenced, and has reached a
	// majority of its cluster within the last 3 s.
	Serving bool
	// Self marks the node that was asked.
	Self bool
	// Zone is the node's Options.Cluster.Zone. It is empty on a standalone node.
	Zone string
	// ZoneRank is the index of Zone in [Admin.LeaderZones], or the length of that list if Zone is
	// not in it. Leaders are on the healthy nodes with the lowest rank, so clients should prefer those.
	ZoneRank int
}

// Members returns the nodes of the cluster, ordered by ID. A standalone node returns only
// itself. The caller owns the result.
//
// Members answers from local knowledge, so it is cheap and works without a quorum. In clusters of
// up to 25 nodes, a crashed node stops being Serving within 1 s and an unreachable one within 3 s.
// Nodes can briefly disagree: use Members to route clients, never for mutual exclusion.
//
// The first call in a cluster starts the liveness probes between the nodes and waits for one round,
// at most 2.5 s. Later calls do not block.
func (c *Cache) Members() []Member {
	var members []Member
	for _, m := range c.node.Members() {
		members = append(members, Member(m))
	}
	return members
}

// SetLabel sets one of this node's labels, or removes it if value is empty. Other nodes see the
// change in [Cache.Members] with their next probe, normally within 250 ms. The change is not
// stored. A label outside the limits of Options.Labels returns [ErrInvalid].
func (c *Cache) SetLabel(name, value string) error { return c.node.SetLabel(name, value) }
