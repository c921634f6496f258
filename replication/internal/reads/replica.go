package reads

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/storage"
)

// Replica is this node's copy of a shard. It is immutable: when its state or its group changes, a new Replica takes its place. So a
// reader that loads the same pointer before its read barrier and after its read knows that the replica was complete and current in
// between.
type Replica struct {
	ID      uint64 // 0 without peers
	Machine *kvfsm.Machine
	// Current is false until the replica has caught up after a start, or after it has lost
	// contact with its group. Until then other nodes serve the reads.
	Current bool
}

// GroupReplica is this node's copy of a group. It is immutable, like the replicas of its shards.
type GroupReplica struct {
	ID      uint64
	Group   *kvfsm.GroupMachine
	Current bool
	shards  []*Replica     // sorted by shard ID
	ids     []base.ShardID // the ID of each element of shards
}

// NewGroupReplica returns the replica of a group with the shards that it serves now.
func NewGroupReplica(id uint64, group *kvfsm.GroupMachine, current bool) *GroupReplica {
	r := &GroupReplica{ID: id, Group: group, Current: current}
	for _, m := range group.Machines() {
		r.shards = append(r.shards, &Replica{ID: id, Machine: m, Current: current})
		r.ids = append(r.ids, m.Shard())
	}
	return r
}

// shard returns the replica of a shard; nil if the group does not serve it.
func (r *GroupReplica) shard(id base.ShardID) *Replica {
	if int(id) < len(r.ids) && r.ids[id] == id { // fast path for a group that has all shards
		return r.shards[id]
	}
	at, found := slices.BinarySearch(r.ids, id)
	if !found {
		return nil
	}
	return r.shards[at]
}

// Shard is one shard as this node knows it.
type Shard struct {
	ID    base.ShardID
	Space storage.Space
	List  [1]base.ShardID // ID as a list, so that hot paths need not allocate one
	// Fixed is the replica of a shard on a standalone node, which has no groups. It does not change once the shard is used.
	Fixed *Replica
	group atomic.Pointer[Group]
}

// NewShard returns a shard without a group.
func NewShard(store *storage.Store, id base.ShardID) *Shard {
	return &Shard{ID: id, Space: store.Space(id), List: [1]base.ShardID{id}}
}

// Replica returns this node's replica of the shard; nil if there is none.
func (s *Shard) Replica() *Replica {
	if s.Fixed != nil {
		return s.Fixed
	}
	if g := s.group.Load(); g != nil {
		if r := g.Replica.Load(); r != nil {
			return r.shard(s.ID)
		}
	}
	return nil
}

// Readable returns the replica if it is current, else nil.
func (s *Shard) Readable() *Replica {
	if r := s.Replica(); r != nil && r.Current {
		return r
	}
	return nil
}

// Group returns the group of the shard at the moment.
func (s *Shard) Group() *Group { return s.group.Load() }

// SetGroup assigns the shard to a group.
func (s *Shard) SetGroup(g *Group) { s.group.Store(g) }

// Staleness returns an upper bound on the age of the local replica's state; see Group.Staleness.
func (s *Shard) Staleness() time.Duration {
	if s.Fixed != nil {
		return 0
	}
	g := s.Group()
	if r := g.Replica.Load(); r != nil {
		return g.Staleness(r)
	}
	return base.UnknownAge
}
