package catalog

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/base"
)

// PolicyCache has the roles and tokens of the newest catalog that this node knows.
type PolicyCache struct {
	parsed    atomic.Pointer[ParsedPolicy]
	confirmed atomic.Pointer[time.Time] // the latest time at which this node's catalog was known to be current
	known     chan struct{}             // closed once confirmed is set
	mu        sync.Mutex                // held while parsing, so that concurrent callers parse a State only once
}

// ParsedPolicy is the policy in a State of the catalog.
type ParsedPolicy struct {
	state  *State
	Items  []base.Item
	Policy *access.Policy
	Err    error
}

// Parse returns the policy of a State. It parses the roles and tokens again only if their records have changed.
func (r *PolicyCache) Parse(state *State) *ParsedPolicy {
	if p := r.parsed.Load(); p != nil && p.state == state {
		return p
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.parsed.Load()
	if last != nil && last.state == state {
		return last
	}
	next := &ParsedPolicy{state: state, Items: state.Policy()}
	if last != nil && slices.EqualFunc(last.Items, next.Items, sameItem) {
		next.Policy, next.Err = last.Policy, last.Err
	} else {
		next.Policy, next.Err = access.New(next.Items)
	}
	r.parsed.Store(next)
	return next
}

// Confirm records that this node's catalog was current at the time began.
func (r *PolicyCache) Confirm(began time.Time) {
	for {
		last := r.confirmed.Load()
		if last != nil && !last.Before(began) {
			return
		}
		if r.confirmed.CompareAndSwap(last, &began) {
			if last == nil {
				close(r.known)
			}
			return
		}
	}
}

// Age returns the time since the catalog of this node was confirmed to be the newest.
func (r *PolicyCache) Age() time.Duration {
	last := r.confirmed.Load()
	if last == nil {
		return 1<<63 - 1
	}
	now := time.Now()
	return max(now.Sub(*last), now.Round(0).Sub(last.Round(0))) // the wall clock also counts while the machine sleeps
}

// NewPolicyCache returns a cache that knows nothing yet.
func NewPolicyCache() *PolicyCache { return &PolicyCache{known: make(chan struct{})} }

// Confirmed reports whether the catalog of this node was ever confirmed.
func (r *PolicyCache) Confirmed() bool { return r.confirmed.Load() != nil }

// Known returns a channel that is closed at the first call of Confirm.
func (r *PolicyCache) Known() <-chan struct{} { return r.known }
