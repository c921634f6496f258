package catalog

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// RegroupingPhase is the progress of a Regrouping.
type RegroupingPhase uint8

// The phases of a regrouping. Their numbers are part of the format.
const (
	// RegroupingDone means that no regrouping is in progress.
	RegroupingDone RegroupingPhase = iota
	// RegroupingPrepared means that the new groups are starting. Next, the old groups are sealed, which stops their writes, and
	// one conditional write decides whether the regrouping takes effect.
	RegroupingPrepared
	// RegroupingAborted means that the regrouping was aborted, and the old groups must be unsealed.
	RegroupingAborted
	// RegroupingDecided means that the regrouping is committed, and the new groups must take over the shards.
	RegroupingDecided

	lastRegroupingPhase = RegroupingDecided
)

// Regrouping describes the reassignment of shards to new Raft groups. At most one is in progress. The record is kept afterward,
// because it holds the counters Number and Next.
type Regrouping struct {
	Number   uint64 // the number of the latest regrouping; only increases; see roundBits
	Phase    RegroupingPhase
	Sources  []base.GroupID // the old groups; empty for the initial regrouping of a bootstrap
	Targets  []base.GroupID // the new groups
	Clock    base.Version   // the newest version that any old group has assigned; set by the decision
	Next     base.GroupID   // the ID of the next new group
	Wanted   int            // the group count that an operator has asked for; 0 means automatic
	Finished time.Time      // when the latest regrouping was decided
}

// Group IDs wrap around from base.LastGroup to base.FirstGroup, and each pass is called a round. A node that was down for a whole
// round may still have replicas of an old group with the same ID. Each round therefore starts its replica IDs above those of
// all earlier rounds. The bits of Regrouping.Number above roundBits count the rounds.
const roundBits = 32

// round returns Number with its low roundBits cleared. The replica IDs of the current round start above this value.
func (m *Regrouping) round() uint64 { return m.Number >> roundBits << roundBits }

// next advances Number for a regrouping that needs the given count of new groups. It starts a new round if too few IDs are left.
func (m *Regrouping) next(groups int) {
	m.Number++
	if int(m.Next)+groups > int(base.LastGroup) {
		m.Number, m.Next = m.round()+1<<roundBits, base.FirstGroup
	}
}

const regroupingPrimary = "move" // part of the format

func regroupingKey() base.Key { return base.K(regroupingPrimary, "") }

func encodeRegrouping(m *Regrouping) []byte {
	buf := wire.AppendUvarint([]byte{recordVersion}, m.Number)
	buf = wire.AppendList(append(buf, byte(m.Phase)), m.Sources, appendID)
	buf = wire.AppendList(buf, m.Targets, appendID)
	buf = appendID(wire.AppendUvarint(buf, uint64(m.Clock)), m.Next)
	buf = wire.AppendUvarint(buf, uint64(m.Wanted))
	return wire.AppendUvarint(buf, microseconds(m.Finished))
}

func decodeRegrouping(buf []byte) (Regrouping, error) {
	return decode("regrouping", buf, recordVersion, (*Regrouping).fault, func(r *wire.Reader) Regrouping {
		return Regrouping{
			Number: r.Uvarint(), Phase: RegroupingPhase(r.Byte()),
			Sources: wire.ReadList(r, base.MaxShards, 1, readGroupID), Targets: wire.ReadList(r, base.MaxShards, 1, readGroupID),
			Clock: readVersion(r), Next: readGroupID(r), Wanted: int(r.Number(base.MaxShards)), Finished: readTime(r),
		}
	})
}

// fault describes what is invalid about m, or returns "" if it is valid.
func (m *Regrouping) fault() string {
	switch {
	case m.Phase > lastRegroupingPhase:
		return "a regrouping has an unknown phase"
	case m.Next < base.FirstGroup:
		return "the next group ID is in the range of single-shard groups"
	}
	return ""
}

// Regrouping returns the regrouping that is in progress, or else the last one.
func (s *State) Regrouping() Regrouping {
	if s.regrouping.Next == 0 {
		return Regrouping{Next: base.FirstGroup}
	}
	return s.regrouping
}

func (b *batch) regrouping(m Regrouping) *batch { return b.put(regroupingKey(), encodeRegrouping(&m)) }

// partition divides shards into the given number of contiguous parts of nearly equal size.
func partition(shards []base.ShardID, groups int) [][]base.ShardID {
	parts := make([][]base.ShardID, groups)
	for i := range parts {
		parts[i] = shards[i*len(shards)/groups : (i+1)*len(shards)/groups]
	}
	return parts
}

// allShards returns the shards of the cluster.
func (s *Settings) allShards() []base.ShardID {
	all := make([]base.ShardID, s.Shards)
	for i := range all {
		all[i] = base.ShardID(i)
	}
	return all
}

// Serving returns the groups that have shards, in the order of their numbers.
func (s *State) Serving() []GroupRecord {
	return slices.DeleteFunc(slices.Clone(s.groups), func(r GroupRecord) bool { return len(r.Owned()) == 0 })
}

// maxGroupsPerNode is the largest number of groups that a regrouping gives to one node. Each group takes 3 MB of memory on every
// node that has it. Three nodes on two busy cores can start 128 groups within a regrouping's timeout, but not 256.
const maxGroupsPerNode = 128

// BeginRegrouping records the given number of new groups for all shards. No data moves, so each shard stays on its nodes. The
// shards of each distinct set of nodes get a proportional share of the groups. The error wraps base.ErrInvalid if the
// placement does not allow that number, or a node would run too many groups. It wraps base.ErrConflict if another regrouping
// is in progress.
func (s *State) BeginRegrouping(groups int) ([]base.Write, error) {
	m := s.Regrouping()
	sets, err := s.nodeSets()
	switch {
	case m.Phase != RegroupingDone:
		return nil, conflict("another regrouping is in progress")
	case groups < 1 || groups > s.settings.Shards:
		return nil, invalid("%d groups for %d shards", groups, s.settings.Shards)
	case err != nil:
		return nil, err
	case groups < len(sets):
		return nil, invalid("the groups are on %d different sets of nodes, so at least that many groups are needed", len(sets))
	}
	parts := splits(sets, groups)
	if node, has := busiestNode(sets, parts); has > maxGroupsPerNode {
		return nil, invalid("with %d groups, node %q would run %d, but the limit is %d; use fewer groups or add nodes", groups, node, has, maxGroupsPerNode)
	}
	m.next(groups)
	for id := m.Next; id < m.Next+base.GroupID(groups); id++ {
		if _, used := s.Group(id); used { // left over from an earlier round
			return nil, conflict("%s has not been deleted yet", nameOf(id))
		}
	}
	m = Regrouping{Number: m.Number, Phase: RegroupingPrepared, Next: m.Next, Wanted: m.Wanted, Finished: m.Finished}
	b := s.change()
	for _, r := range s.Serving() {
		m.Sources = append(m.Sources, r.Group)
	}
	for i := range sets {
		for _, shards := range partition(sets[i].shards, parts[i]) {
			r := newGroup(m.Next, shards, sets[i].nodes, m.round())
			r.State = GroupNew
			b.group(r)
			m.Targets = append(m.Targets, m.Next)
			m.Next++
		}
	}
	if s.settings.Format < Format {
		next := s.settings
		next.Format = Format
		b.put(clusterKey(), encodeSettings(&next))
	}
	return b.regrouping(m).done(), nil
}

// splits distributes a total number of groups over the sets, so that the groups are as equal in size as possible.
// It returns the number of groups for each set.
func splits(sets []nodeSet, groups int) []int {
	parts := slices.Repeat([]int{1}, len(sets))
	for n := len(sets); n < groups; n++ {
		largest := 0
		for i := range sets {
			if len(sets[i].shards)*parts[largest] > len(sets[largest].shards)*parts[i] {
				largest = i
			}
		}
		parts[largest]++
	}
	return parts
}

// busiestNode returns the node that would run the most groups if sets[i] were divided into parts[i] groups, and its group count.
func busiestNode(sets []nodeSet, parts []int) (node string, groups int) {
	has := map[string]int{}
	for i := range sets {
		for _, n := range sets[i].nodes {
			if has[n.ID] += parts[i]; has[n.ID] > groups {
				node, groups = n.ID, has[n.ID]
			}
		}
	}
	return node, groups
}

// nodeSet is a set of nodes, and the shards whose replicas are on exactly those nodes.
type nodeSet struct {
	nodes  []NodeRecord // sorted by id
	shards []base.ShardID
}

// nodeSets divides the shards by the nodes that have their replicas.
func (s *State) nodeSets() (sets []nodeSet, err error) {
	for _, group := range s.Serving() {
		var on []NodeRecord
		for _, r := range group.Replicas {
			if s.Lost(r) {
				return nil, conflict("a replica of %s is lost", nameOf(group.Group))
			}
			n, _ := s.Node(r.Node)
			on = append(on, n)
		}
		slices.SortFunc(on, func(a, b NodeRecord) int { return strings.Compare(a.ID, b.ID) })
		at := slices.IndexFunc(sets, func(set nodeSet) bool {
			return slices.EqualFunc(set.nodes, on, func(a, b NodeRecord) bool { return a.ID == b.ID })
		})
		if at < 0 {
			at = len(sets)
			sets = append(sets, nodeSet{nodes: on})
		}
		sets[at].shards = append(sets[at].shards, group.Owned()...)
	}
	for i := range sets {
		slices.Sort(sets[i].shards)
	}
	return sets, nil
}

// FewestGroups returns the minimum number of groups that the shards can be merged into without moving data.
// It returns 0 if a replica is lost, which leaves the number unknown.
func (s *State) FewestGroups() int {
	sets, err := s.nodeSets()
	if err != nil {
		return 0
	}
	return len(sets)
}

// DecideRegrouping commits a regrouping, which gives the shards to the new groups. It must be called only when all replicas of
// the old groups are sealed and have flushed their data.
func (s *State) DecideRegrouping(number uint64, clock base.Version, now time.Time) ([]base.Write, error) {
	m := s.Regrouping()
	if m.Number != number || m.Phase != RegroupingPrepared {
		return nil, conflict("regrouping %d has ended", number)
	}
	b := s.change()
	for _, id := range m.Targets {
		r, _ := s.Group(id)
		r.State = GroupServing
		b.group(r)
	}
	for _, id := range m.Sources {
		r, _ := s.Group(id)
		r.State, r.Shards, r.Ended = GroupEnded, nil, roundTime(now)
		b.group(r)
	}
	m.Phase, m.Clock, m.Finished = RegroupingDecided, clock, roundTime(now)
	return b.regrouping(m).done(), nil
}

// AbortRegrouping aborts an undecided regrouping, and deletes its new groups.
func (s *State) AbortRegrouping() ([]base.Write, error) {
	m := s.Regrouping()
	if m.Phase != RegroupingPrepared {
		return nil, nil
	}
	b := s.change()
	for _, id := range m.Targets {
		b.remove(groupKey(id))
	}
	m.Phase = RegroupingAborted
	return b.regrouping(m).done(), nil
}

// EndRegrouping records that the new groups have taken the shards, or that the old ones were unsealed.
func (s *State) EndRegrouping(number uint64) ([]base.Write, error) {
	m := s.Regrouping()
	if m.Number != number || m.Phase != RegroupingDecided && m.Phase != RegroupingAborted {
		return nil, nil
	}
	m.Phase, m.Sources, m.Targets = RegroupingDone, nil, nil
	return s.change().regrouping(m).done(), nil
}

// DeleteEnded deletes the records of groups that ended before a time.
func (s *State) DeleteEnded(before time.Time) ([]base.Write, error) {
	b, some := s.change(), false
	for i := range s.groups {
		if r := &s.groups[i]; r.State == GroupEnded && r.Ended.Before(before) {
			b.remove(groupKey(r.Group))
			some = true
		}
	}
	if !some {
		return nil, nil
	}
	return b.done(), nil
}

// WantGroups records how many groups an operator wants; 0 leaves that to the cluster.
func (s *State) WantGroups(groups int) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil {
		return nil, err
	}
	if groups < 0 || groups > s.settings.Shards {
		return nil, invalid("%d groups for %d shards", groups, s.settings.Shards)
	}
	m := s.Regrouping()
	if m.Wanted == groups {
		return nil, nil
	}
	m.Wanted = groups
	return s.change().regrouping(m).done(), nil
}

// CheckGroupCount returns why the shards cannot be divided into the given number of groups. It returns nil if they can be, or already are.
func (s *State) CheckGroupCount(groups int) error {
	if groups == 0 || groups == len(s.Serving()) {
		return nil
	}
	if _, err := s.BeginRegrouping(groups); errors.Is(err, base.ErrInvalid) {
		return err
	}
	return nil
}
