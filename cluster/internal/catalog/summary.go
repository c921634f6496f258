package catalog

import (
	"github.com/distributedcache/cache/internal/base"
)

// Summary is what the catalog says of the cluster as a whole.
type Summary struct {
	Nodes       map[string]string // the state of each member: active or draining
	Groups      int               // the number of Raft groups that serve shards
	Replication int               // the number of replicas that a shard should have
}

// Summary returns an overview of the State.
func (s *State) Summary() Summary {
	sum := Summary{Nodes: map[string]string{}, Replication: s.Settings().Replication}
	for _, n := range s.Members() {
		sum.Nodes[n.ID] = "active"
		if n.Drains() {
			sum.Nodes[n.ID] = "draining"
		}
	}
	for _, g := range s.Groups() {
		if g.Group != base.CatalogGroup && g.State == GroupServing {
			sum.Groups++
		}
	}
	return sum
}
