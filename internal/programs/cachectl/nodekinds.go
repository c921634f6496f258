package cachectl

import (
	"slices"

	"github.com/distributedcache/cache"
)

// kindText says how long a node keeps its replicas, or that it has none.
func kindText(n cache.NodeInfo) string {
	switch {
	case n.NoReplicas:
		return "no-replicas"
	case n.Transient:
		return "transient"
	}
	return "durable"
}

// splitNodes separates the nodes that hold data from the peers without replicas.
func splitNodes(nodes []cache.NodeInfo) (data, peers []cache.NodeInfo) {
	for _, n := range nodes {
		if n.NoReplicas {
			peers = append(peers, n)
		} else {
			data = append(data, n)
		}
	}
	return data, peers
}

// ofDataNodes returns the reports of the nodes that hold data.
func ofDataNodes(reports []cache.NodeReport) []cache.NodeReport {
	return slices.DeleteFunc(slices.Clone(reports), func(r cache.NodeReport) bool { return r.NoReplicas })
}
