package cache

import "context"

// LeaderZones returns the zones that should lead, most preferred first. It is empty if
// there is no preference, and on a standalone node. The caller owns the result.
func (a *Admin) LeaderZones(ctx context.Context) ([]string, error) { return a.node.LeaderZones(ctx) }

// SetLeaderZones keeps leaders close to the application. Every shard is then led from
// the first listed zone that has a healthy, current replica of it, and otherwise from any
// zone. Where replicas cannot be spread evenly over the zones, earlier zones get the
// extra ones. An empty list removes the preference. It requires [MayOperate].
//
// SetLeaderZones returns once the list is stored, and leaders follow within seconds. It
// returns [ErrInvalid] for an empty or repeated name, for a zone without a member, and
// on a standalone node.
func (a *Admin) SetLeaderZones(ctx context.Context, zones []string) error {
	return a.node.SetLeaderZones(ctx, zones)
}
