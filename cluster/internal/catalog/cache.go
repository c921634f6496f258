package catalog

import (
	"sync"
	"sync/atomic"
)

// Cache holds the newest State that a node knows. It is safe for
// concurrent use.
type Cache struct {
	// Self is the id of the node that has the Cache. It is set before the first use.
	Self string
	// Transient says that the node may have been forgotten, whatever its record says. It is set before the first use.
	Transient bool

	state    atomic.Pointer[State]
	listedAt atomic.Uint64 // the epoch of the newest State with a record of Self

	mu      sync.Mutex
	changed chan struct{} // closed and replaced by each update
}

// NewCache returns a cache with the empty State of a cluster that has not been bootstrapped.
func NewCache() *Cache {
	c := &Cache{changed: make(chan struct{})}
	c.state.Store(&State{})
	return c
}

// State returns the newest State, never nil.
func (c *Cache) State() *State { return c.state.Load() }

// Update stores s if it is newer than the cached State, and reports whether it did. It never stores a State of another cluster,
// or one for which WronglyOmitsSelf is true.
func (c *Cache) Update(s *State) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	have := c.State()
	if s.Epoch() <= have.Epoch() || (have.Founded() && s.settings.ClusterID != have.settings.ClusterID) || c.WronglyOmitsSelf(s) {
		return false
	}
	c.state.Store(s)
	if _, listed := s.Node(c.Self); listed {
		c.listedAt.Store(uint64(s.Epoch()))
	}
	close(c.changed)
	c.changed = make(chan struct{})
	return true
}

// WronglyOmitsSelf reports whether s has a later epoch than the cached State, but wrongly lacks the record of Self. A node keeps its record
// from its bootstrap or join on, even after a removal. Such a State therefore predates the node's join, or comes from a node
// that has continued alone on an outdated copy of its directory.
// A missing record is legitimate for a transient node, if the cluster has forgotten any nodes since it last listed Self.
func (c *Cache) WronglyOmitsSelf(s *State) bool {
	have := c.State()
	if _, listed := s.Node(c.Self); listed || c.Self == "" || !s.Founded() || s.Epoch() <= have.Epoch() {
		return false
	}
	own, wasListed := have.Node(c.Self)
	alreadyForgotten := have.Founded() && !wasListed
	transient := c.Transient || own.Kind != Durable || alreadyForgotten
	return !transient || uint64(s.versions[forgottenKey()]) <= c.listedAt.Load()
}

// Changed returns a channel that the next update closes. A caller that calls Changed before State misses no update, although
// several updates may appear as one.
func (c *Cache) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}
