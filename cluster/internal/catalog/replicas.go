package catalog

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// AllocateReplica adds a replica on node to a group, and returns its new, never used ID. The ID must not be used until the writes
// have been applied. If the node already has a replica of the group, it returns that replica's ID and no writes.
//
// The error wraps base.ErrNotFound if the group or node does not exist. It wraps base.ErrInvalid if the node is not active, if
// the group has MaxReplicas, or if the node has a lost replica of the group that has not been deleted yet.
func (s *State) AllocateReplica(shard base.GroupID, node string) ([]base.Write, uint64, error) {
	r, ok := s.Group(shard)
	if !ok {
		return nil, 0, s.noGroup(shard)
	}
	n, err := s.member(node)
	if err != nil {
		return nil, 0, err
	}
	if have, ok := r.On(node); ok {
		if s.Lost(have) {
			return nil, 0, invalid("%s has the lost replica %d on node %q, which must be removed before another is added", nameOf(shard), have.ID, node)
		}
		return nil, have.ID, nil
	}
	switch {
	case n.State != Active:
		return nil, 0, invalid("node %q is %v and cannot receive replicas", node, n.State)
	case len(r.Replicas) >= MaxReplicas:
		return nil, 0, invalid("%s has reached the limit of %d replicas", nameOf(shard), len(r.Replicas))
	case len(r.Replicas) == 0:
		return nil, 0, invalid("%s has no replica to copy from and must be bootstrapped", nameOf(shard))
	}
	id := r.Next
	r.Next++
	r.Replicas = append(slices.Clone(r.Replicas), Replica{ID: id, Node: node, Directory: n.Directory})
	return s.change().group(r).done(), id, nil
}

// lostDirectory is an impossible directory ID, which marks a replica as lost.
const lostDirectory = "00000000000000000000000000000000"

// LoseReplica marks a corrupt replica as lost, as if its disk had been wiped, although its node keeps its directory. It changes
// nothing if the replica does not exist or is already lost. The error wraps base.ErrNotFound if the group does not exist, and
// base.ErrInvalid if the group has no other intact replica.
func (s *State) LoseReplica(shard base.GroupID, id uint64) ([]base.Write, error) {
	r, ok := s.Group(shard)
	if !ok {
		return nil, s.noGroup(shard)
	}
	have, ok := r.Replica(id)
	if !ok || s.Lost(have) {
		return nil, nil
	}
	if !slices.ContainsFunc(r.Replicas, func(x Replica) bool { return x.ID != id && !s.Lost(x) }) {
		return nil, invalid("replica %d is the last one of %s", id, nameOf(shard))
	}
	r.Replicas = slices.Clone(r.Replicas)
	for i := range r.Replicas {
		if r.Replicas[i].ID == id {
			r.Replicas[i].Directory = lostDirectory
		}
	}
	return s.change().group(r).done(), nil
}

// DeleteReplica deletes a replica from its group's record. The replica must have left the Raft group, or never have joined it.
// Deleting it again changes nothing. The error wraps base.ErrNotFound if the group does not exist, and base.ErrInvalid if the
// ID was never allocated or the replica is the group's last one.
func (s *State) DeleteReplica(shard base.GroupID, id uint64) ([]base.Write, error) {
	r, ok := s.Group(shard)
	if !ok {
		return nil, s.noGroup(shard)
	}
	if id == 0 || id >= r.Next {
		return nil, invalid("%s never had a replica %d", nameOf(shard), id)
	}
	if _, ok := r.Replica(id); !ok {
		return nil, nil
	}
	if len(r.Replicas) == 1 {
		return nil, invalid("replica %d is the last one of %s", id, nameOf(shard))
	}
	r.Replicas = slices.DeleteFunc(slices.Clone(r.Replicas), func(x Replica) bool { return x.ID == id })
	return s.change().group(r).done(), nil
}

// Claim changes the epoch and nothing else. A new leader of the catalog begins with it, so that
// writes which its predecessor has planned from an earlier State are refused. The error wraps
// base.ErrUnavailable if there is no cluster yet.
func (s *State) Claim() ([]base.Write, error) {
	if err := s.checkFounded(); err != nil {
		return nil, err
	}
	return s.change().done(), nil
}

// Holders returns the nodes that have a replica of shard that is not lost. It returns nil before the bootstrap.
func (s *State) Holders(shard base.ShardID) (nodes []string) {
	if !s.Founded() {
		return nil
	}
	group, _ := s.Group(base.CatalogGroup)
	if shard != base.CatalogShard {
		group = s.GroupOf(shard)
	}
	for _, r := range group.Replicas {
		if !s.Lost(r) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}
