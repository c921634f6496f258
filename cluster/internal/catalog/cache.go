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

	state atomic.Pointer[State]

	mu      sync.Mutex
	changed chan struct{} // closed and replaced by each update
}

// NewCache returns a cache with the State of a cluster that has not been founded.
func NewCache() *Cache {
	c := &Cache{changed: make(chan struct{})}
	c.state.Store(&State{})
	return c
}

// State returns the newest State, never nil.
func (c *Cache) State() *State { return c.state.Load() }

// Update takes a State if it is newer and reports whether it did. One of
// another cluster is never taken, nor one that Forgets.
func (c *Cache) Update(s *State) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	have := c.State()
	if s.Epoch() <= have.Epoch() || (have.Founded() && s.settings.ClusterID != have.settings.ClusterID) || c.Forgets(s) {
		return false
	}
	c.state.Store(s)
	close(c.changed)
	c.changed = make(chan struct{})
	return true
}

// Forgets reports whether a State with a later epoch lacks the record of Self. A node has a record from its founding or its join on, also after
// a removal, so such a State is from before that time, or from a node that has gone on alone with an older copy of its directory.
func (c *Cache) Forgets(s *State) bool {
	_, has := s.Node(c.Self)
	return c.Self != "" && s.Founded() && !has && s.Epoch() > c.State().Epoch()
}

// Changed returns a channel that is closed by the next update. A caller that
// takes it before State misses nothing; several updates may show as one.
func (c *Cache) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}
