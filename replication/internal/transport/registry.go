package transport

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
)

// ErrUnknownTarget is returned for a replica whose node, or whose node's
// address, is not known. Dragonboat drops its messages.
var ErrUnknownTarget = errors.New("address of the replica is unknown")

// Limits on the size of a Registry. Dragonboat adds the sender of every message that it receives, so peers could otherwise make it
// grow without bound.
const (
	maxReplicas = 1 << 16 // 1,000 shards with three replicas take 3,000
	maxNodes    = 1 << 12
)

// departedAfter is how long a node's address must go without being set before a full Registry drops the node. The addresses of
// current members are set every second.
const departedAfter = time.Hour

// registryBuckets is the number of copy-on-write maps over which replicas are spread, by shard, so that adding a replica copies
// only a small map.
const registryBuckets = 256

// Registry maps replicas to nodes, and nodes to addresses. The node of a replica never changes, because replica IDs are not
// reused. The address of a node may change at any time, and may be added after its replicas. Nodes are identified by their
// NodeHostID, a UUID that is compared without regard to case. As in dragonboat, "shard" in this file means a Raft group.
//
// A Registry is safe for concurrent use, and Resolve takes no lock. Pass it as config.ExpertConfig.NodeRegistryFactory.
type Registry struct {
	// OnRemoved, unless nil, is called when the replica of this node has applied its own removal from a shard. It is set before the
	// Registry is used, and runs under locks of dragonboat, so it must not block.
	OnRemoved func(shard uint64)

	buckets [registryBuckets]atomic.Pointer[map[replica]*node]

	mu struct { // serializes writers; a map is never modified once it is in buckets
		sync.Mutex
		nodes    map[string]*node
		replicas int
	}
}

// replica identifies a replica by its Raft group, which dragonboat calls a shard, and its replica ID.
type replica struct{ shard, id uint64 }

// node is the entry of one node, which all its replicas share.
type node struct {
	id      string
	address atomic.Pointer[string] // nil while unknown
	seen    time.Time              // when the node was added or its address last set; guarded by Registry.mu
}

// NewRegistry returns an empty Registry.
func NewRegistry() *Registry {
	r := &Registry{}
	r.mu.nodes = map[string]*node{}
	return r
}

// Create implements config.NodeRegistryFactory. All groups share one message stream to a node, which results in fewer and larger
// batches.
func (r *Registry) Create(_ string, _ uint64, valid config.TargetValidator) (raftio.INodeRegistry, error) {
	return &validRegistry{r, valid}, nil
}

// validRegistry is a Registry that ignores invalid node names.
type validRegistry struct {
	*Registry
	valid config.TargetValidator
}

// Add implements raftio.INodeRegistry.
func (r *validRegistry) Add(shard, id uint64, target string) {
	if _, known := r.lookup(replica{shard, id}); known || r.valid(target) {
		r.Registry.Add(shard, id, target)
	}
}

// RemoveShard implements raftio.INodeRegistry. Dragonboat calls it only for a replica that has been removed.
func (r *validRegistry) RemoveShard(shard uint64) {
	r.Registry.RemoveShard(shard)
	if r.OnRemoved != nil {
		r.OnRemoved(shard)
	}
}

// Close implements raftio.INodeRegistry. A Registry needs no closing.
func (r *Registry) Close() error { return nil }

func (r *Registry) bucket(shard uint64) *atomic.Pointer[map[replica]*node] {
	return &r.buckets[shard%registryBuckets]
}

func (r *Registry) lookup(at replica) (*node, bool) {
	m := r.bucket(at.shard).Load()
	if m == nil {
		return nil, false
	}
	n, ok := (*m)[at]
	return n, ok
}

// Add records that a replica is on the node target. The first mapping of a replica stays until it is removed. Dragonboat calls
// Add both for the membership of a group and for the senders of messages, and the membership comes first.
func (r *Registry) Add(shard, id uint64, target string) {
	at := replica{shard, id}
	if _, ok := r.lookup(at); ok { // without the lock: dragonboat calls Add for every message
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.lookup(at); ok {
		return
	}
	if r.mu.replicas >= maxReplicas {
		r.forgetLocked()
	}
	n := r.nodeLocked(target)
	if n == nil || r.mu.replicas >= maxReplicas {
		return
	}
	r.mu.replicas++
	r.updateLocked(shard, func(m map[replica]*node) { m[at] = n })
}

// updateLocked replaces the bucket of the shard with a modified copy.
func (r *Registry) updateLocked(shard uint64, change func(map[replica]*node)) {
	b := r.bucket(shard)
	next := map[replica]*node{}
	if m := b.Load(); m != nil {
		next = maps.Clone(*m)
	}
	change(next)
	b.Store(&next)
}

// nodeLocked returns the node with that name, and adds it if it is new. It returns nil if there are too many nodes.
func (r *Registry) nodeLocked(name string) *node {
	name = strings.ToLower(name)
	n := r.mu.nodes[name]
	if n == nil && len(r.mu.nodes) >= maxNodes {
		r.forgetLocked()
	}
	if n == nil && len(r.mu.nodes) < maxNodes {
		n = &node{id: name, seen: time.Now()}
		r.mu.nodes[name] = n
	}
	return n
}

// forgetLocked drops the nodes that left the cluster long ago, with their replicas. Otherwise a long-running node would be unable
// to reach new nodes after thousands had joined and left.
func (r *Registry) forgetLocked() {
	before, now := len(r.mu.nodes), time.Now()
	left := func(n *node) bool { return now.Sub(n.seen) >= departedAfter }
	maps.DeleteFunc(r.mu.nodes, func(_ string, n *node) bool { return left(n) })
	if len(r.mu.nodes) == before {
		return
	}
	for bucket := range uint64(registryBuckets) {
		r.removeLocked(bucket, func(_ replica, n *node) bool { return left(n) })
	}
}

// Remove removes a replica.
func (r *Registry) Remove(shard, id uint64) {
	r.removeIf(shard, func(at replica) bool { return at == replica{shard, id} })
}

// RemoveShard removes all replicas of a shard.
func (r *Registry) RemoveShard(shard uint64) {
	r.removeIf(shard, func(at replica) bool { return at.shard == shard })
}

func (r *Registry) removeIf(shard uint64, gone func(replica) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removeLocked(shard, func(at replica, _ *node) bool { return gone(at) })
}

// removeLocked removes replicas from the bucket of a shard.
func (r *Registry) removeLocked(shard uint64, gone func(replica, *node) bool) {
	r.updateLocked(shard, func(m map[replica]*node) {
		before := len(m)
		maps.DeleteFunc(m, gone)
		r.mu.replicas -= before - len(m)
	})
}

// SetAddress sets the address of a node. Messages queued for a former address go
// there; those that follow go to the new one.
func (r *Registry) SetAddress(name, addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.nodeLocked(name); n != nil {
		n.address.Store(&addr)
		n.seen = time.Now()
	}
}

// Resolve returns the address of a replica and the key of the queue to it,
// which is the address too, so that a new address gets a new queue. The error
// is ErrUnknownTarget.
func (r *Registry) Resolve(shard, id uint64) (address, key string, err error) {
	if n, ok := r.lookup(replica{shard, id}); ok {
		if addr := n.address.Load(); addr != nil {
			return *addr, *addr, nil
		}
	}
	return "", "", ErrUnknownTarget
}

// Target returns the node that a replica is on.
func (r *Registry) Target(shard, id uint64) (name string, found bool) {
	n, found := r.lookup(replica{shard, id})
	if !found {
		return "", false
	}
	return n.id, true
}
