package cluster

import (
	"context"
	"maps"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// successorTimeout is how long a leader waits for its possible successors to respond: several round trips between distant sites.
const successorTimeout = tick / 2

// LeaderZones returns the zones that should lead, most preferred first. Without a quorum it uses this node's copy of the catalog.
func (c *Cluster) LeaderZones(ctx context.Context) []string {
	return slices.Clone(c.latestCatalog(ctx).LeaderZones())
}

// latestCatalog returns the current catalog, or the cached one if the current one cannot be read within two ticks.
func (c *Cluster) latestCatalog(ctx context.Context) *catalog.State {
	ctx, cancel := context.WithTimeout(ctx, 2*tick)
	defer cancel()
	if state, err := c.readCatalog(ctx); err == nil {
		return state
	}
	return c.catalog.State()
}

// SetLeaderZones replaces the zones that should lead. Leaders and replicas move afterwards. The error wraps base.ErrInvalid
// for an unknown, empty or repeated zone.
func (c *Cluster) SetLeaderZones(ctx context.Context, zones []string) error {
	_, err := c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) { return s.SetLeaderZones(zones) })
	if err == nil {
		c.wakeReconciler(ctx)
	}
	return err
}

// rankSuccessors returns placement.View.Ranks for the nodes that could take over the groups of this one, or nil without leader
// zones. Gossip lists a dead site for several seconds, and Raft blocks writes while it waits for a successor. A node that
// does not respond now therefore ranks last, whatever its zone.
func (c *Cluster) rankSuccessors(ctx context.Context, host *replication.Host) map[string]int {
	state := c.catalog.State()
	if len(state.LeaderZones()) == 0 {
		return nil
	}
	ranks := map[string]int{}
	for _, s := range host.LedStatus() {
		for _, m := range s.Voters {
			ranks[m.Node] = len(state.LeaderZones()) + 1
		}
	}
	delete(ranks, c.cfg.NodeID)
	willing := peer.AskEach(ctx, successorTimeout, slices.Collect(maps.Keys(ranks)), func(ctx context.Context, node string) (int, error) {
		return state.ZoneRank(node), c.checkMayLead(ctx, node)
	})
	maps.Copy(ranks, willing)
	return ranks
}

// setZones fills in the zone of each member and its rank.
func setZones(members []base.Member, state *catalog.State) {
	for i := range members {
		m := &members[i]
		record, _ := state.Node(m.ID)
		m.Zone = record.Zone
		m.ZoneRank = state.ZoneRank(m.ID)
	}
}
