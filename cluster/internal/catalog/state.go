package catalog

import (
	"bytes"
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// State is everything the catalog says at one epoch. It never changes; what its
// methods return must not be changed either.
type State struct {
	items      []base.Item // all of them, ordered by key
	versions   map[base.Key]base.Version
	settings   Settings
	nodes      []NodeRecord // ordered by id
	nodeAt     map[string]int
	groups     []GroupRecord // ordered by group ID
	groupAt    map[base.GroupID]int
	onNode     map[string][]Placed
	boots      map[string]uint64 // by directory
	regrouping Regrouping
	options    Options
	eviction   []base.EvictionRule
	upgrade    uint32 // see DecidedFormat
	groupOf    []int  // by shard: the index of its group in groups

	leaderZones    []string
	placementEpoch base.Version // see PlacementEpoch
	requirements   requirementsRecord
}

// Placed is a replica together with its group.
type Placed struct {
	Group base.GroupID
	Replica
}

// Build returns the State for the given items of the catalog shard. Without items, it returns the State of a cluster that has not
// been bootstrapped. The State keeps the items' values without copying them. The error wraps base.ErrCorrupt if the items are
// inconsistent, and base.ErrInvalid if a newer release wrote one.
func Build(items []base.Item) (*State, error) {
	s := &State{
		items:    slices.SortedFunc(slices.Values(items), func(a, b base.Item) int { return a.Key.Compare(b.Key) }),
		versions: make(map[base.Key]base.Version, len(items)),
		nodeAt:   map[string]int{},
		groupAt:  map[base.GroupID]int{},
		onNode:   map[string][]Placed{},
		boots:    map[string]uint64{},
	}
	for i := range s.items {
		if err := s.decodeItem(&s.items[i]); err != nil {
			return nil, err
		}
	}
	if fault := s.fault(); fault != "" {
		return nil, corrupt("%s", fault)
	}
	for i := range s.groups {
		for _, r := range s.groups[i].Replicas {
			s.onNode[r.Node] = append(s.onNode[r.Node], Placed{Group: s.groups[i].Group, Replica: r})
		}
	}
	return s, nil
}

// decodeItem decodes one item into s. Items arrive in key order, so nodes and groups end up ordered by ID.
func (s *State) decodeItem(item *base.Item) (err error) {
	if item.Version == 0 || s.versions[item.Key] != 0 {
		return corrupt("item %v has no version or is duplicated", item.Key)
	}
	s.versions[item.Key] = item.Version
	switch item.Key.Primary {
	case clusterPrimary:
		s.settings, err = decodeSettings(item.Value)
		return checkKey(err, item.Key, clusterKey())
	case epochPrimary:
		_, err = open("epoch", item.Value, recordVersion)
		return checkKey(err, item.Key, epochKey())
	case nodePrimary:
		n, err := decodeNode(item.Value)
		s.nodeAt[n.ID] = len(s.nodes)
		s.nodes = append(s.nodes, n)
		return checkKey(err, item.Key, nodeKey(n.ID))
	case shardPrimary:
		r, err := decodeGroup(item.Value)
		s.groupAt[r.Group] = len(s.groups)
		s.groups = append(s.groups, r)
		return checkKey(err, item.Key, groupKey(r.Group))
	case regroupingPrimary:
		s.regrouping, err = decodeRegrouping(item.Value)
		return checkKey(err, item.Key, regroupingKey())
	case leaderZonesPrimary:
		s.leaderZones, err = decodeLeaderZones(item.Value)
		return checkKey(err, item.Key, leaderZonesKey())
	case optionsPrimary:
		s.options, err = decodeOptions(item.Value)
		return checkKey(err, item.Key, optionsKey())
	case requirementsPrimary:
		s.requirements, err = decodeRequirements(item.Value)
		return checkKey(err, item.Key, requirementsKey())
	case evictionPrimary:
		s.eviction, err = decodeEviction(item.Value)
		return checkKey(err, item.Key, evictionKey())
	case upgradePrimary:
		s.upgrade, err = decodeUpgrade(item.Value)
		return checkKey(err, item.Key, upgradeKey())
	case placementPrimary:
		s.placementEpoch, err = decodePlacementEpoch(item.Value)
		return checkKey(err, item.Key, placementKey())
	case bootPrimary:
		s.boots[item.Key.Secondary], err = decodeBoot(item.Value)
		return err
	}
	return nil
}

func checkKey(err error, key, want base.Key) error {
	if err == nil && key != want {
		return corrupt("item %v holds the record of %v", key, want)
	}
	return err
}

// fault describes an inconsistency between the records, or returns "" if there is none.
func (s *State) fault() string {
	if s.versions[clusterKey()] == 0 {
		if len(s.nodes) > 0 || len(s.groups) > 0 || s.Epoch() != 0 {
			return "there are records, but no settings"
		}
		return ""
	}
	members := len(s.Participants())
	switch {
	case s.Epoch() == 0:
		return "there are records, but no epoch"
	case members > MaxNodes || len(s.nodes)-members > MaxRemoved:
		return "too many nodes"
	}
	if _, ok := s.Group(CatalogGroup); !ok {
		return "the record of the catalog group is missing"
	}
	if fault := s.assign(); fault != "" {
		return fault
	}
	directories := make(map[string]bool, len(s.nodes))
	for i := range s.nodes {
		n := &s.nodes[i]
		if n.Participates() && directories[n.Directory] {
			return "two nodes have the same directory"
		}
		directories[n.Directory] = directories[n.Directory] || n.Participates()
	}
	return ""
}

// assign fills in groupOf. Like fault, it returns a description of any inconsistency.
func (s *State) assign() string {
	s.groupOf = slices.Repeat([]int{-1}, s.settings.Shards)
	for i := range s.groups {
		for _, id := range s.groups[i].Owned() {
			if int(id) >= len(s.groupOf) || s.groupOf[id] >= 0 {
				return "a shard is in two groups or does not exist"
			}
			s.groupOf[id] = i
		}
	}
	if slices.Contains(s.groupOf, -1) {
		return "a shard has no group"
	}
	return ""
}

// Founded reports whether the cluster has been bootstrapped, that is, whether the catalog has its initial records.
func (s *State) Founded() bool { return s.versions[clusterKey()] != 0 }

// Epoch identifies the State, and increases with every change. It is 0 before the bootstrap.
func (s *State) Epoch() base.Version { return s.versions[epochKey()] }

// Contradicts reports whether two States have the same epoch but different records. One of them must then be from a corrupt replica.
func (s *State) Contradicts(other *State) bool {
	return s.Epoch() == other.Epoch() && !slices.EqualFunc(s.items, other.items, sameItem)
}

// sameItem reports whether two items are equal. It compares the values too, since a corrupt replica may differ at the same version.
func sameItem(a, b base.Item) bool {
	return a.Key == b.Key && a.Version == b.Version && bytes.Equal(a.Value, b.Value)
}

// Settings returns the cluster's settings, which are zero before the bootstrap.
func (s *State) Settings() Settings { return s.settings }

// Node returns the record of a node, which may be one that was removed.
func (s *State) Node(id string) (NodeRecord, bool) {
	i, ok := s.nodeAt[id]
	if !ok {
		return NodeRecord{}, false
	}
	return s.nodes[i], true
}

// Nodes returns all records, those of removed nodes included, ordered by id.
func (s *State) Nodes() []NodeRecord { return s.nodes }

// Members returns the active and draining nodes that may hold replicas, ordered by id.
func (s *State) Members() []NodeRecord { return s.selectNodes((*NodeRecord).Member) }

// Participants returns the members and the nodes without replicas, ordered by id.
func (s *State) Participants() []NodeRecord { return s.selectNodes((*NodeRecord).Participates) }

func (s *State) selectNodes(wanted func(*NodeRecord) bool) (nodes []NodeRecord) {
	for i := range s.nodes {
		if wanted(&s.nodes[i]) {
			nodes = append(nodes, s.nodes[i])
		}
	}
	return nodes
}

// SameNode reports whether the record of a node has not changed since an earlier State.
func (s *State) SameNode(earlier *State, node string) bool {
	return s.versions[nodeKey(node)] == earlier.versions[nodeKey(node)]
}

// GroupOf returns the record of the group that has a shard. The cluster must be bootstrapped, and the shard must exist.
func (s *State) GroupOf(id base.ShardID) GroupRecord { return s.groups[s.groupOf[id]] }

// ShardsOf returns the shards that a group has now.
func (s *State) ShardsOf(group base.GroupID) []base.ShardID {
	r, _ := s.Group(group)
	return r.Owned()
}

// Group returns the record of a group, that of the catalog included.
func (s *State) Group(id base.GroupID) (GroupRecord, bool) {
	i, ok := s.groupAt[id]
	if !ok {
		return GroupRecord{}, false
	}
	return s.groups[i], true
}

// Groups returns the records of all groups in the order of their numbers.
func (s *State) Groups() []GroupRecord { return s.groups }

// ReplicasOf returns the replicas that are assigned to a node, including lost ones, ordered by group ID.
func (s *State) ReplicasOf(node string) []Placed { return s.onNode[node] }

// Holds returns how many replicas a node has, not counting those of groups that have ended.
func (s *State) Holds(node string) (count int) {
	for _, placed := range s.onNode[node] {
		if !s.Ended(placed.Group) {
			count++
		}
	}
	return count
}

// Ended reports whether a regrouping has moved the shards of a group to other groups.
func (s *State) Ended(id base.GroupID) bool {
	g, _ := s.Group(id)
	return g.State == GroupEnded
}

// Catalog returns the replicas of the catalog itself.
func (s *State) Catalog() []Replica {
	r, _ := s.Group(CatalogGroup)
	return r.Replicas
}

// Lost reports whether a replica's data is gone: its node was removed or has another directory, or the replica is corrupt
// (see LoseReplica).
func (s *State) Lost(r Replica) bool {
	n, ok := s.Node(r.Node)
	return !ok || !n.Member() || n.Directory != r.Directory
}
