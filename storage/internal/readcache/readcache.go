// Package readcache keeps hot records in memory.
package readcache

import (
	"context"
	"hash/maphash"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/maypok86/otter/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

// Cache keeps hot records above the engine. A nil Cache caches
// nothing.
//
// It must never show a version older than one that a finished read or write
// has shown. Keys hash to stripes. A write marks the stripes of its keys as
// pending before it becomes visible in the engine, and clears the mark after
// it has updated the cache; readers pass the cache by while their stripe is
// pending. A reader that missed may insert what it read from the engine only
// if no write touched the stripe since before it read.
type Cache struct {
	entries *otter.Cache[uint64, *slot] // by the hash of the key, which is needed anyway; of two keys with one hash, one is cached
	seed    maphash.Seed
	stripes []stripe
	// doorkeeper remembers a fingerprint of recent misses: once the cache has been full, only
	// the second miss of a key inserts it, so that reads of cold keys cost little.
	doorkeeper []atomic.Uint32
	unused     atomic.Int64 // bytes that were never taken or were freed by a removal; a first miss inserts while there are any
	maxBytes   int          // of one record that is worth caching

	mu     sync.Mutex // protects closed
	closed bool
	tasks  sync.WaitGroup // goroutines of the cache; none starts once it is closed
}

// cacheKey includes the shard, although the primary decides it: that rule is
// not this package's.
type cacheKey struct {
	key   base.Key
	shard base.ShardID
}

// Entry is a cached record. It is immutable.
type Entry struct {
	Head  records.Head
	Value []byte
}

// slot is the place of an entry. A write of a value of the same length replaces the entry in place, which costs the
// bookkeeping of the cache nothing.
type slot struct {
	entry atomic.Pointer[Entry]
	key   cacheKey
	bytes int // of each value
}

func newSlot(key cacheKey, e *Entry) *slot {
	s := &slot{key: key, bytes: len(e.Value)}
	s.entry.Store(e)
	return s
}

const (
	// stripeCount makes it rare that two keys of one batch share a stripe; a
	// stripe takes one cache line.
	stripeCount = 4096
	// The doorkeeper remembers about as many misses as the cache has room for
	// records of doorkeeperBytes: a key that misses more rarely than that
	// would not stay in the cache anyway.
	doorkeeperBytes    = 512
	minDoorkeeperSlots = 1 << 10
	maxDoorkeeperSlots = 1 << 18
	// entryOverheadBytes is what an entry costs besides its key and value.
	entryOverheadBytes = 176
	// maxEntryShare: a record larger than the cache divided by this would
	// push out too many others.
	maxEntryShare = 64
)

// stripe guards the cache entries of the keys that hash to it.
type stripe struct {
	mu sync.Mutex
	// pending counts writes between their begin and their end; seq counts
	// ends. Both change only under mu; pending is also read without.
	pending atomic.Int32
	seq     atomic.Uint32
	hits    atomic.Int64
	misses  atomic.Int64
	_       [24]byte // to a full cache line
}

// New returns a cache of at most maxBytes.
func New(maxBytes int64, log *slog.Logger) *Cache {
	c := &Cache{
		seed:       maphash.MakeSeed(),
		stripes:    make([]stripe, stripeCount),
		doorkeeper: make([]atomic.Uint32, min(max(maxBytes/doorkeeperBytes, minDoorkeeperSlots), maxDoorkeeperSlots)),
		maxBytes:   int(maxBytes / maxEntryShare),
	}
	c.unused.Store(maxBytes)
	c.entries = otter.Must(&otter.Options[uint64, *slot]{
		MaximumWeight: uint64(maxBytes),
		Weigher:       weight,
		Executor:      c.run,
		Logger:        cacheLog{log},
	})
	return c
}

// weight returns how many bytes an entry takes.
func weight(_ uint64, s *slot) uint32 {
	return uint32(s.key.key.Bytes() + s.bytes + entryOverheadBytes)
}

// Close waits for the goroutines of the cache.
func (c *Cache) Close() {
	if c == nil {
		return
	}
	c.entries.StopAllGoroutines()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.tasks.Wait()
}

func (c *Cache) hash(shard base.ShardID, key base.Key) uint64 {
	// The two hashes are combined as boost does, so that swapping or
	// splitting the levels elsewhere gives another hash.
	h := maphash.String(c.seed, key.Primary)
	h ^= maphash.String(c.seed, key.Secondary) + 0x9e3779b97f4a7c15 + h<<6 + h>>2
	return h + uint64(shard)
}

func (c *Cache) stripe(hash uint64) *stripe { return &c.stripes[hash%stripeCount] }

// Ticket is what a reader that missed needs to insert what it reads next.
type Ticket struct {
	hash uint64
	seq  uint32
	ok   bool // inserting may be possible
}

// Get looks a key up. On a miss, the Ticket goes to Offer.
func (c *Cache) Get(shard base.ShardID, key base.Key) (*Entry, Ticket) {
	if c == nil {
		return nil, Ticket{}
	}
	hash := c.hash(shard, key)
	st := c.stripe(hash)
	seq := st.seq.Load()
	if st.pending.Load() != 0 {
		st.misses.Add(1)
		return nil, Ticket{}
	}
	if s, ok := c.entries.GetIfPresent(hash); ok && s.key == (cacheKey{key, shard}) {
		st.hits.Add(1)
		return s.entry.Load(), Ticket{}
	}
	st.misses.Add(1)
	fingerprint := uint32(hash>>32) | 1
	slot := &c.doorkeeper[hash/stripeCount%uint64(len(c.doorkeeper))]
	if c.unused.Load() <= 0 && slot.Load() != fingerprint {
		slot.Store(fingerprint)
		return nil, Ticket{}
	}
	return nil, Ticket{hash: hash, seq: seq, ok: true}
}

// Offer inserts what a reader found in the engine after Get had missed. It
// copies the value if it wants it.
func (c *Cache) Offer(t Ticket, shard base.ShardID, key base.Key, rec records.Record) {
	if !t.ok || len(rec.Value) > c.maxBytes {
		return
	}
	entry := newSlot(cacheKey{key, shard}, &Entry{Head: rec.Head(), Value: records.Clone(rec.Value)})
	st := c.stripe(t.hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.pending.Load() == 0 && st.seq.Load() == t.seq {
		c.entries.Set(t.hash, entry)
		if c.unused.Load() > 0 { // otherwise an eviction makes room
			c.unused.Add(-int64(weight(t.hash, entry)))
		}
	}
}

// Touch is one record that a batch writes.
type Touch struct {
	Key   base.Key
	Shard base.ShardID
	// The record's value lies at Off in the batch; Deleted says that there is
	// none.
	Off, Len int
	Head     records.Head
	Deleted  bool
	// hash and seq are set by Begin.
	hash uint64
	seq  uint32
}

// Begin announces that the touched records are about to change. End must
// follow.
func (c *Cache) Begin(touched []Touch) {
	if c == nil {
		return
	}
	for i := range touched {
		t := &touched[i]
		t.hash = c.hash(t.Shard, t.Key)
		st := c.stripe(t.hash)
		st.mu.Lock()
		st.pending.Add(1)
		t.seq = st.seq.Load()
		st.mu.Unlock()
	}
}

// End updates the entries of the touched records, whose values lie in repr,
// and makes them readable again. applied says that the engine shows them.
func (c *Cache) End(touched []Touch, repr []byte, applied bool) {
	if c == nil {
		return
	}
	for i := range touched {
		c.endOne(&touched[i], repr, applied)
	}
}

func (c *Cache) endOne(t *Touch, repr []byte, applied bool) {
	st := c.stripe(t.hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	// Another write overlapped if it is still pending or has ended since; in
	// which order the engine took the two is unknown, so the entry goes.
	alone := st.pending.Load() == 1 && st.seq.Load() == t.seq
	k := cacheKey{t.Key, t.Shard}
	if now, ok := c.entries.GetEntryQuietly(t.hash); ok && now.Value.key == k {
		if alone && applied && !t.Deleted && t.Len <= c.maxBytes && t.Off+t.Len <= len(repr) {
			value := make([]byte, t.Len)
			copy(value, repr[t.Off:])
			if next := (&Entry{Head: t.Head, Value: value}); now.Value.bytes == t.Len {
				now.Value.entry.Store(next)
			} else {
				c.entries.Set(t.hash, newSlot(k, next))
			}
		} else {
			c.remove(t.hash)
		}
	}
	st.seq.Add(1)
	st.pending.Add(-1)
}

func (c *Cache) remove(hash uint64) {
	if s, ok := c.entries.Invalidate(hash); ok {
		c.unused.Add(int64(weight(hash, s)))
	}
}

// Remove drops one entry. Call it between BeginAll and EndAll.
func (c *Cache) Remove(shard base.ShardID, key base.Key) {
	if c != nil {
		c.remove(c.hash(shard, key))
	}
}

// RemoveIf drops the entries that stale selects. It visits every entry. Call it between BeginAll and EndAll.
func (c *Cache) RemoveIf(stale func(shard base.ShardID, key base.Key) bool) {
	if c == nil {
		return
	}
	for hash, s := range c.entries.All() {
		if stale(s.key.shard, s.key.key) {
			c.remove(hash)
		}
	}
}

// Len returns the approximate number of entries.
func (c *Cache) Len() int {
	if c == nil {
		return 0
	}
	return c.entries.EstimatedSize()
}

// BeginAll announces that any record may change. Until EndAll, readers bypass the cache and nothing is inserted. The caller
// must remove the records that it changes.
func (c *Cache) BeginAll() {
	if c == nil {
		return
	}
	for i := range c.stripes {
		st := &c.stripes[i]
		st.mu.Lock()
		st.pending.Add(1)
		st.mu.Unlock()
	}
}

// EndAll makes the cache usable again.
func (c *Cache) EndAll() {
	if c == nil {
		return
	}
	for i := range c.stripes {
		st := &c.stripes[i]
		st.mu.Lock()
		st.seq.Add(1)
		st.pending.Add(-1)
		st.mu.Unlock()
	}
}

// Stats adds what the cache holds and how often it had an answer.
func (c *Cache) Stats(to *base.StorageStats) {
	if c == nil {
		return
	}
	to.ReadCacheBytes = int64(c.entries.WeightedSize())
	to.ReadCacheItems = int64(c.entries.EstimatedSize())
	for i := range c.stripes {
		to.ReadCacheHits += c.stripes[i].hits.Load()
		to.ReadCacheMisses += c.stripes[i].misses.Load()
	}
}

// run runs maintenance of the cache on a goroutine that Close waits for. What comes after Close is
// dropped: the cache is not read any more.
func (c *Cache) run(task func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.tasks.Go(task)
	}
}

// cacheLog adapts the store's logger; the cache would use the global one.
type cacheLog struct{ log *slog.Logger }

func (l cacheLog) Warn(ctx context.Context, msg string, err error) {
	l.log.WarnContext(ctx, "read cache: "+msg, "error", err)
}

func (l cacheLog) Error(ctx context.Context, msg string, err error) {
	l.log.ErrorContext(ctx, "read cache: "+msg, "error", err)
}
