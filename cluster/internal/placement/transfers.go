package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/shard"
)

// Transfers holds the recently requested leadership transfers, by group.
type Transfers map[base.GroupID]transfer

// transfer is a request to a leader to transfer leadership to a replica.
type transfer struct {
	to uint64
	at time.Time
}

// balancesToSlow reports whether a step moves leadership from a node that could keep it to a replica whose disk may be slow,
// because it trails or because all disks are slow. Each such attempt would block writes for the several syncs of an election.
func (o *Observation) balancesToSlow(p *Plan, s shard.Step) bool {
	if s.Kind != shard.TransferLeader {
		return false
	}
	i := slices.IndexFunc(p.Groups, func(g shard.GroupPlacement) bool { return g.ID == s.Group })
	leader := p.Groups[i].Leader
	mayBeSlow := o.SlowDisk || o.trails(s.Group, s.Node, leader)
	if !slices.Contains(p.Target[i], leader) || !mayBeSlow {
		return false
	}
	return slices.ContainsFunc(o.LeaderCandidates(p.Nodes), func(n shard.Node) bool { return n.ID == leader && n.State == shard.NodeActive })
}

// WithoutRepeated returns the plan's steps without the leadership transfers that were already requested within interval, since a
// leader needs time until the target has its whole log. While no replica is missing, it also keeps at most one new transfer,
// apart from those to preferred zones. It records the transfers that it keeps.
func (asked Transfers) WithoutRepeated(p *Plan, now time.Time, interval time.Duration) []shard.Step {
	transfers := 0
	maps.DeleteFunc(asked, func(_ base.GroupID, t transfer) bool { return now.Sub(t.at) >= interval })
	return slices.DeleteFunc(p.Steps, func(s shard.Step) bool {
		if s.Kind != shard.TransferLeader {
			return false
		}
		if t, found := asked[s.Group]; found && t.to == s.Replica {
			return true
		}
		if transfers++; transfers > 1 && !p.Short && !p.toPreferredZone(s) {
			return true
		}
		asked[s.Group] = transfer{to: s.Replica, at: now}
		return false
	})
}
