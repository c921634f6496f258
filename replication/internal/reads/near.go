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
	// maxNearBytes bounds the memory of the answers of other nodes.
	maxNearBytes = 16 << 20
	// nearStripes is how many counters of writes there are. An answer that was asked for before a write with the same counter has
	// returned is not remembered.
	nearStripes = 256
)

// NearCache remembers answers of other nodes for stale reads. Nothing has to tell it of changes: an answer says how old it may
// be, and is given out only while it is young enough for the read.
type NearCache struct {
	asked atomic.Int64 // answers that are remembered or on their way; saves writers the rest
	seed  maphash.Seed

	mu     sync.Mutex // protects what follows
	items  map[base.Key]nearItem
	bytes  int
	writes [nearStripes]uint64 // by this node, that have returned
}

// nearItem is an answer that was at most so old when it was asked for.
type nearItem struct {
	item base.Item
	sent time.Time
	age  time.Duration
}

func (n nearItem) bytes() int { return 200 + n.item.Key.Bytes() + len(n.item.Value) }

// ageNow returns how old the answer may be. The monotonic clock stands still while the machine sleeps.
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

// get returns the answer for a key if it is young enough. now is the time by which items expire.
func (c *NearCache) get(key base.Key, maxAge time.Duration, now time.Time) (it base.Item, found bool) {
	if c.asked.Load() == 0 {
		return it, false
	}
	c.mu.Lock()
	n, found := c.items[key]
	c.mu.Unlock()
	if !found || n.ageNow() > maxAge {
		return it, false
	}
	if it = n.item; !it.ExpiresAt.IsZero() && !now.Before(it.ExpiresAt) {
		return base.Item{}, false // it may have been renewed
	}
	if it.Value != nil { // it belongs to the caller
		it.Value = append(make([]byte, 0, len(it.Value)), it.Value...)
	}
	return it, true
}

// ask counts a question about a key, and returns the number of writes that the answer has. keep has to follow.
func (c *NearCache) ask(key base.Key) (writes uint64) {
	c.asked.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.stripe(key)
}

// keep remembers an answer, if there is one and this node has not written the key meanwhile.
func (c *NearCache) keep(key base.Key, writes uint64, answer *nearItem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if answer == nil || *c.stripe(key) != writes || answer.bytes() > maxNearBytes/16 {
		c.asked.Add(-1)
		return
	}
	c.dropLocked(key)
	kept := *answer
	kept.item.Value = slices.Clone(kept.item.Value)
	c.items[key], c.bytes = kept, c.bytes+kept.bytes()
	for other := range c.items { // any; what is read often comes again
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
		c.asked.Add(-1)
	}
}

// Wrote says that a write of this node to a key has returned: its caller must see it from now on.
func (r *Reader) Wrote(key base.Key) {
	c := r.Near
	if c == nil || c.asked.Load() == 0 {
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
	if c == nil || c.asked.Load() == 0 {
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

// getElsewhere has another node read a key. An answer to a stale read is asked for half as old as it may be, so that it serves
// others for the other half.
func (r *Reader) getElsewhere(ctx context.Context, id base.ShardID, key base.Key, ro base.ReadOptions) (base.Item, error) {
	if r.Near == nil || !ro.Stale || ro.MaxStale <= 0 || ro.KeysOnly || ro.Now != 0 {
		return r.getRemote(ctx, id, key, ro)
	}
	if it, found := r.Near.get(key, ro.MaxStale, r.Now()); found {
		return it, nil
	}
	ro.MaxStale /= 2
	writes, answer := r.Near.ask(key), (*nearItem)(nil)
	defer func() { r.Near.keep(key, writes, answer) }()
	sent := time.Now()
	it, err := r.getRemote(ctx, id, key, ro)
	if err == nil {
		answer = &nearItem{it, sent, ro.MaxStale}
	}
	return it, err
}

func (r *Reader) getRemote(ctx context.Context, id base.ShardID, key base.Key, ro base.ReadOptions) (it base.Item, err error) {
	err = r.askWithOwn(ctx, ro, r.Own.ofKeys(ro, key), func(ctx context.Context, ro base.ReadOptions) (err error) {
		it, _, err = r.Remote.Get(ctx, id, key, ro)
		return err
	})
	return it, err
}
