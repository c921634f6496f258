package cachectl

import (
	"strings"
	"testing"

	"github.com/distributedcache/cache"
)

// Peers without replicas are listed apart, and one that is down or impaired does not make the cluster unhealthy.
func TestStatusCountsOnlyDataNodes(t *testing.T) {
	v := &view{Health: cache.Diagnosis{OK: true}}
	v.Nodes = []cache.NodeInfo{
		{ID: "gone", State: "failed", Transient: true, NoReplicas: true},
		{ID: "n1", State: "active", Zone: "a"},
		{ID: "n2", State: "active", Zone: "a", Transient: true},
		{ID: "peer", State: "active", Transient: true, NoReplicas: true},
	}
	serving := cache.Health{Reads: true, Writes: true}
	v.Reports = []cache.NodeReport{{Node: "n1", Health: serving}, {Node: "n2", Health: serving}, {Node: "peer", NoReplicas: true}}
	var out strings.Builder
	if err := v.print(&out, &view{}); err != nil || !v.healthy() {
		t.Fatalf("healthy: %v, error: %v", v.healthy(), err)
	}
	data, peers, _ := strings.Cut(out.String(), "Peers without replicas:")
	if !strings.HasPrefix(data, "2 of 2 nodes, 2 peers without replicas, 0 shards, all healthy") || strings.Count(data, "active,transient") != 1 {
		t.Errorf("the summary or the data nodes are wrong:\n%s", data)
	}
	if strings.Contains(data, "gone") || !strings.Contains(peers, "gone") || strings.Contains(peers, "zone -") {
		t.Errorf("the peers are misplaced:\n%s", &out)
	}
}
