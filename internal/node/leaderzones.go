package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/distributedcache/cache/cluster"
)

// LeaderZones returns the zones that should lead. It is permitted and audited like the other settings.
func (n *Node) LeaderZones(ctx context.Context) ([]string, error) {
	return inspect(ctx, n, "settings", func() ([]string, error) {
		if n.member == nil {
			return nil, nil
		}
		return n.member.cluster.LeaderZones(ctx), nil
	})
}

// SetLeaderZones replaces the zones that should lead.
func (n *Node) SetLeaderZones(ctx context.Context, zones []string) error {
	about := fmt.Sprintf("leader zones %.500s", cmp.Or(strings.Join(zones, ","), "none"))
	return n.manageCluster(ctx, call{name: "changesettings", about: about}, -1, func(c *cluster.Cluster) error {
		return c.SetLeaderZones(ctx, zones)
	})
}
