package diagnosis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// zones reports each zone whose loss would cost a shard its quorum. A cluster within a single zone is not meant to survive
// that, so it is not reported.
func (d *doctor) zones() {
	zoneOf, members := map[string]string{}, map[string][]string{}
	for _, n := range d.Nodes {
		if n.State != "removed" {
			zoneOf[n.ID] = n.Zone
			members[n.Zone] = append(members[n.Zone], n.ID)
		}
	}
	if len(members) < 2 {
		return
	}
	atRisk := map[string]int{} // shards by zone
	for _, s := range d.Shards {
		for _, zone := range criticalZones(s, zoneOf) {
			atRisk[zone]++
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(atRisk)) {
		name := fmt.Sprintf("zone %q", zone)
		if zone == "" {
			name = "the nodes without a zone"
		}
		d.add("", zoneQuorum, Advice(zoneQuorum), "losing %s (%s) would stop writes: %d of %d shards would lose quorum",
			name, abbreviate(slices.Sorted(slices.Values(members[zone]))), atRisk[zone], len(d.Shards))
	}
}

// criticalZones returns the zones that hold at least half of the replicas of a shard. It skips a shard that is moving,
// whose placement is temporary, and one with fewer than three replicas, which no placement can protect.
func criticalZones(s base.ShardInfo, zoneOf map[string]string) (zones []string) {
	if len(s.Replicas) < 3 || s.State == "moving" {
		return nil
	}
	replicas := map[string]int{}
	for _, node := range s.Replicas {
		if zone, known := zoneOf[node]; known {
			replicas[zone]++
		}
	}
	for zone, n := range replicas {
		if 2*n >= len(s.Replicas) {
			zones = append(zones, zone)
		}
	}
	return zones
}
