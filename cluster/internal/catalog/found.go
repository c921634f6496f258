package catalog

import (
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// Found returns the writes that create the initial catalog of a cluster: its settings, its founding nodes, and its groups.
// placement lists the nodes of each group's initial replicas, in the order of FirstReplicas. The groups with IDs from
// base.FirstGroup on divide the shards evenly, and take them over through an initial regrouping. A group with a lower ID
// holds the single shard with the same number.
//
// policy holds the writes of the initial roles, tokens and eviction rules.
//
// Every founder may call Found, which returns no writes if the same cluster already exists. The error wraps base.ErrInvalid if
// the catalog belongs to another cluster, or if placement names an unknown node. Editor.Edit rejects invalid records.
func (s *State) Found(settings Settings, nodes []NodeRecord, placement map[base.GroupID][]string, policy ...base.Write) ([]base.Write, error) {
	if s.Founded() {
		if s.settings.ClusterID == settings.ClusterID {
			return nil, nil
		}
		return nil, invalid("the catalog belongs to cluster %s and cannot become that of %s", s.settings.ClusterID, settings.ClusterID)
	}
	if len(placement[CatalogGroup]) == 0 {
		return nil, invalid("a cluster needs at least one catalog replica")
	}
	b := s.change().put(clusterKey(), encodeSettings(&settings))
	byID := make(map[string]NodeRecord, len(nodes))
	for _, n := range nodes {
		byID[n.ID] = n
		b.node(n)
	}
	if len(byID) != len(nodes) {
		return nil, invalid("the %d founding nodes have only %d distinct IDs", len(nodes), len(byID))
	}
	groups := slices.Sorted(maps.Keys(placement))
	multiShard := slices.DeleteFunc(slices.Clone(groups), func(id base.GroupID) bool { return id < base.FirstGroup })
	parts := partition(settings.allShards(), max(len(multiShard), 1))
	for _, id := range groups {
		var shards []base.ShardID
		if id >= base.FirstGroup {
			shards, parts = parts[0], parts[1:]
		}
		var on []NodeRecord
		for _, node := range placement[id] {
			n, ok := byID[node]
			if !ok {
				return nil, invalid("%s is placed on %q, which is not an active node", nameOf(id), node)
			}
			on = append(on, n)
		}
		b.group(newGroup(id, shards, on, 0))
	}
	if len(multiShard) > 0 {
		b.regrouping(Regrouping{Number: 1, Phase: RegroupingDecided, Targets: multiShard, Next: multiShard[len(multiShard)-1] + 1})
	}
	for _, w := range policy {
		b.add(w)
	}
	return b.done(), nil
}

// newGroup returns the record of a new group with one initial replica on each of the nodes. Replica IDs start at above+1.
func newGroup(id base.GroupID, shards []base.ShardID, on []NodeRecord, above uint64) GroupRecord {
	first := FirstReplicas(on)
	for i := range first {
		first[i].ID += above
	}
	return GroupRecord{Group: id, Shards: shards, Next: above + uint64(len(first)+1), Founders: first, Replicas: first}
}
