package base

// GroupID identifies a Raft group, the log of one or more shards. Each ID below FirstGroup, including CatalogGroup, denotes a group
// that holds only the shard with the same number. Groups of several shards are numbered from FirstGroup, and their IDs wrap around to
// FirstGroup after LastGroup.
type GroupID uint16

// The numbers of groups.
const (
	CatalogGroup = GroupID(CatalogShard)
	FirstGroup   = CatalogGroup + 1
	LastGroup    = GroupID(1<<15 - 1)
)

// OwnGroup returns the ID of the single-shard group for s.
func (s ShardID) OwnGroup() GroupID { return GroupID(s) }

// Single returns the shard of a single-shard group, which has an ID below FirstGroup. It reports false for other groups.
func (g GroupID) Single() (ShardID, bool) { return ShardID(g), g < FirstGroup }

// Before reports whether g was created before other, judging by their IDs and allowing for wraparound.
func (g GroupID) Before(other GroupID) bool {
	if g < FirstGroup || other < FirstGroup {
		return g < other
	}
	const round = int(LastGroup-FirstGroup) + 1
	ahead := (int(other) - int(g) + round) % round
	return ahead != 0 && ahead < round/2
}
