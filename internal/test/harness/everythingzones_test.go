package harness

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
)

const siteZones = 3

// zoneOf spreads nodes with consecutive names over the zones.
func zoneOf(node string) string { return fmt.Sprint("zone", node[len(node)-1]%siteZones) }

// leaderZoneFeature keeps moving all leaders to another zone.
type leaderZoneFeature struct{ *site }

func (leaderZoneFeature) start(*archiver.Restored) {}

func (f leaderZoneFeature) step(ctx context.Context, rng *rand.Rand) error {
	// The last zone stays last, so that the catalog's five replicas need not move.
	first := rng.IntN(2)
	zones := []string{fmt.Sprint("zone", first), fmt.Sprint("zone", 1-first)}
	return f.onAny(rng, func(c *cache.Cache) error { return c.Admin().SetLeaderZones(ctx, zones) })
}

func (f leaderZoneFeature) check() {
	f.eventually("leaders in the preferred zone", func() error {
		admin := f.api(0).Admin()
		zones, err := admin.LeaderZones(f.ctx)
		if err != nil || len(zones) == 0 {
			return err
		}
		shards, err := admin.Shards(f.ctx)
		for _, s := range shards {
			if s.Leader == "" || zoneOf(s.Leader) != zones[0] {
				return fmt.Errorf("shard %+v is not led from %s", s, zones[0])
			}
		}
		return err
	})
}
