package reads

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// maxNearBytes bounds the memory of a NearCache.
	maxNearBytes = 16 << 20
	// nearStripes is the number of write counters that the keys share by their hash. A response is not cached if its key's counter
	// changed while the request was in flight.
	nearStripes = 256
)

// NearCache caches the responses of other nodes to stale gets. It needs no invalidation by other nodes: each response has a bound on
// its age, and is used only while that bound satisfies the read. This node's own writes do invalidate it; see Reader.Wrote.
type NearCache struct {
	entries atomic.Int64 // cached responses plus requests in flight; while it is 0, writers skip the lock
	seed    maphash.Seed

	mu     sync.Mutex // protects what follows
	items  map[base.Key]nearItem
	bytes  int
	writes [nearStripes]uint64 // counts this node's completed writes, by the hash of the key
}

// nearItem is a cached response. It was at most age old at the time sent, when its request was sent.
type nearItem struct {
	item base.Item
	sent time.Time
	age  time.Duration
}

func (n nearItem) bytes() int { return 200 + n.item.Key.Bytes() + len(n.item.Value) }

// ageNow returns an upper bound on the age of the response. It also consults the wall clock, because the monotonic clock stands
// still while the machine is suspended.
func (n nearItem) ageNow() time.Duration {
	return n.age + max(time.Since(n.sent), time.Since(n.sent.Round(0)))
}

// NewNearCache returns an empty cache.
func NewNearCache() *NearCache {
	return &NearCache{seed: maphash.MakeSeed(), items: map[base.Key]nearItem{}}
}

func (c *NearCache) stripe(key base.Key) *uint64 {
	return &c.writes[maphash.Comparable(c.seed, key)%nearStripes]
}

// get returns the cached item of a key if it is at most maxAge old. now is the time against which expiry is checked.
func (c *NearCache) get(key base.Key, maxAge time.Duration, now time.Time) (it base.Item, found bool) {
	if c.entries.Load() == 0 {
		return it, false
	}
	c.mu.Lock()
	n, found := c.items[key]
	c.mu.Unlock()
	if !found || n.ageNow() > maxAge {
		return it, false
	}
	if it = n.item; !it.ExpiresAt.IsZero() && !now.Before(it.ExpiresAt) {
		return base.Item{}, false // its TTL may have been extended since
	}
	if it.Value != nil { // the caller gets its own copy
		it.Value = append(make([]byte, 0, len(it.Value)), it.Value...)
	}
	return it, true
}

// beginFetch registers a request for a key, and returns the key's write counter. The caller must pass that value to endFetch afterwards.
func (c *NearCache) beginFetch(key base.Key) (writes uint64) {
	c.entries.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.stripe(key)
}

// endFetch completes a request that beginFetch has registered. It caches the response, unless that is nil or too large, or this node may have
// written the key meanwhile.
func (c *NearCache) endFetch(key base.Key, writes uint64, answer *nearItem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if answer == nil || *c.stripe(key) != writes || answer.bytes() > maxNearBytes/16 {
		c.entries.Add(-1)
		return
	}
	c.dropLocked(key)
	kept := *answer
	kept.item.Value = slices.Clone(kept.item.Value)
	c.items[key], c.bytes = kept, c.bytes+kept.bytes()
	for other := range c.items { // evict at random; items that are read often are soon cached again
		if c.bytes <= maxNearBytes {
			break
		}
		c.dropLocked(other)
	}
}

func (c *NearCache) dropLocked(key base.Key) {
	if old, found := c.items[key]; found {
		delete(c.items, key)
		c.bytes -= old.bytes()
		c.entries.Add(-1)
	}
}

// Wrote invalidates a key in the NearCache after a write by this node has completed, because its caller must see it from now on.
func (r *Reader) Wrote(key base.Key) {
	c := r.Near
	if c == nil || c.entries.Load() == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.stripe(key)++
	c.dropLocked(key)
}

// WroteRange is Wrote for all keys of a range.
func (r *Reader) WroteRange(rng base.Range) {
	c := r.Near
	if c == nil || c.entries.Load() == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.writes {
		c.writes[i]++
	}
	for key := range c.items {
		if rng.Contains(key) {
			c.dropLocked(key)
		}
	}
}

// getElsewhere reads a key on another node. A stale get goes through the NearCache. It asks for half of the allowed staleness, so that
// the cached response can serve other reads during the other half.
func (r *Reader) getElsewhere(ctx context.Context, id base.ShardID, key base.Key, ro base.ReadOptions) (base.Item, error) {
	if r.Near == nil || !ro.Stale || ro.MaxStale <= 0 || ro.KeysOnly || ro.Now != 0 {
		return r.getRemote(ctx, id, key, ro)
	}
	if it, found := r.Near.get(key, ro.MaxStale, r.Now()); found {
		return it, nil
	}
	ro.MaxStale /= 2
	writes, answer := r.Near.beginFetch(key), (*nearItem)(nil)
	defer func() { r.Near.endFetch(key, writes, answer) }()
	sent := time.Now()
	it, err := r.getRemote(ctx, id, key, ro)
	if err == nil {
		answer = &nearItem{it, sent, ro.MaxStale}
	}
	return it, err
}

func (r *Reader) getRemote(ctx context.Context, id base.ShardID, key base.Key, ro base.ReadOptions) (it base.Item, err error) {
	err = r.readWithOwnWrites(ctx, ro, r.Own.ofKeys(ro, key), func(ctx context.Context, ro base.ReadOptions) (err error) {
		it, _, err = r.Remote.Get(ctx, id, key, ro)
		return err
	})
	return it, err
}
