package diagnosis

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// adviceIfLost returns the advice for a node that will not return. The advice depends on the cluster's state, because the cluster
// refuses to remove a node without a quorum, or if too few nodes would be left for the replicas.
func (d *doctor) adviceIfLost(node string) string {
	const lead = "If it is permanently lost, "
	gone := func(id string) bool { return id == node || d.unreachable[id] != "" }
	wanted := 0
	for _, s := range d.Shards {
		left := len(slices.DeleteFunc(slices.Clone(s.Replicas), gone))
		if left < len(s.Replicas) && 2*left <= len(s.Replicas) {
			return lead + "restore quorum first (see docs/disaster-recovery.md)"
		}
		wanted = max(wanted, left+s.Missing)
		if s.State != "moving" { // a move adds a replica for a while
			wanted = max(wanted, len(s.Replicas))
		}
	}
	available := 0
	for _, r := range d.Reports {
		if !gone(r.Node) && !slices.ContainsFunc(d.Nodes, func(n base.NodeInfo) bool { return n.ID == r.Node && n.State == "draining" }) {
			available++
		}
	}
	if available < wanted {
		return lead + "add a replacement node first, then run cachectl remove " + node
	}
	return lead + "run cachectl remove " + node
}
