package cachectl

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

const settingsPath = "/api/cluster/settings"

// clusterSettings is the JSON of the settings. In a request, nil LeaderZones stay as they are.
type clusterSettings struct {
	cache.ClusterSettings
	LeaderZones []string `json:"leader_zones,omitzero"`
	// Requirements are only in the output, because they have their own route.
	Requirements *cache.Requirements `json:"requirements,omitzero"`
}

func settingsCommand() command {
	var change clusterSettings
	var zones string
	required := requirementsChange{}
	return command{
		name: "settings", suggestFor: []string{"config"},
		short:   "Show or change cluster settings and requirements",
		example: "settings\nsettings --replication-factor 5\nsettings --leader-zones a,b\nsettings --require-encryption off",
		flags: func(fs *pflag.FlagSet) {
			fs.IntVar(&change.ReplicationFactor, "replication-factor", 0, "set the `number` of replicas per shard")
			durationFlag(fs, &change.DeadNodeGrace, "dead-node-grace", 0, "set how long a node may be unreachable before its replicas are replaced")
			nonEmptyFlag(fs, &zones, "leader-zones", "set the comma-separated `zones` that should lead, most preferred first, or none")
			required.defineFlags(fs)
		},
		run: func(ctx context.Context, c *call, _ []string) error {
			if zones == "none" {
				change.LeaderZones = []string{}
			} else if zones != "" {
				change.LeaderZones = flagvalue.List(zones)
			}
			return settings(ctx, c, change, required)
		},
	}
}

// settings makes the changes that are not empty, and prints what all nodes share.
func settings(ctx context.Context, c *call, change clusterSettings, required requirementsChange) error {
	method, in := http.MethodGet, any(nil)
	if change.ClusterSettings != (cache.ClusterSettings{}) || change.LeaderZones != nil {
		method, in = http.MethodPost, change
	}
	now, _, err := ask[clusterSettings](ctx, c, method, settingsPath, in)
	if err != nil {
		return wrongArgument(err, "")
	}
	if now.Requirements, err = requirements(ctx, c, required); err != nil {
		if in != nil {
			err = fmt.Errorf("the settings were changed, but the requirements were not: %w", err)
		}
		return wrongArgument(err, "")
	}
	return c.say(now, "replication factor  %d\ndead node grace     %v\nshards              %d\nleader zones        %s\n%s",
		now.ReplicationFactor, now.DeadNodeGrace, now.Shards, cmp.Or(strings.Join(now.LeaderZones, ","), "none"), describeRequirements(now.Requirements))
}
