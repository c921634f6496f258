package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// kindList lists the metrics that distinguish transient nodes and nodes without replicas from ordinary nodes.
func kindList() []part {
	return []part{{
		name:   "node_kind",
		help:   "1 if this node is transient or has no replicas. Absent on a durable node.",
		kind:   prometheus.GaugeValue,
		labels: []string{"kind"},
		value: func(p *Parts, emit func(float64, ...string)) {
			switch {
			case p.NoReplicas:
				emit(1, "no_replicas")
			case p.Transient:
				emit(1, "transient")
			}
		},
	}, {
		name: "nodes_without_replicas",
		help: "Nodes that serve calls and store nothing, as seen by this node. Absent if there are none.",
		kind: prometheus.GaugeValue,
		value: func(p *Parts, emit func(float64, ...string)) {
			if p.WithoutReplicas > 0 {
				emit(float64(p.WithoutReplicas))
			}
		},
	}}
}

// needsReplicas reports whether a node without replicas omits a metric. Alert rules and dashboards assume that any node with these
// metrics holds data.
func needsReplicas(name string) bool {
	switch name {
	case "shards", "nodes", "under_replicated_shards", "zone_dependent_shards", "disk_sync_duration_seconds":
		return true
	}
	return strings.HasPrefix(name, "storage_")
}
