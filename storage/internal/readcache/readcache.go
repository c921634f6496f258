// Package readcache keeps hot records in memory.
package readcache

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

// Cache keeps hot records in front of the storage engine. A nil Cache caches nothing.
//
// It must never return a version older than one that a completed read or write has seen. To ensure this, keys are hashed to stripes.
// A write marks the stripes of its keys as pending before it becomes visible in the engine, and clears the marks after it has updated
// the cache. Readers bypass the cache while their stripe is pending. After a miss, a reader may insert the record from the engine only
// if no write has touched the stripe since before its read.
//
// A snapshot may use the cache in the same way, for any stripe that no write has touched since before the snapshot was taken.
type Cache struct {
	rings      [ringCount]ring
	seed       maphash.Seed
	stripes    []stripe
	doorkeeper doorkeeper   // decides which keys are admitted, once unused is exhausted
	unused     atomic.Int64 // bytes never used, or freed by a removal; while it is positive, a key is inserted on its first miss
	maxBytes   int          // the size of the largest value that is cached

	_     [64]byte      // keeps the writes to clock off the cache line of the fields that readers use
	clock atomic.Uint64 // a logical clock, advanced each time a write to any stripe ends
}

// Moment is a reading of the cache's logical clock: a point in the order of writes.
type Moment uint64

// Latest is after all writes.
const Latest Moment = math.MaxUint64

// Now returns the current moment. All writes that have ended by that moment are visible in the engine.
func (c *Cache) Now() Moment {
	if c == nil {
		return 0
	}
	return Moment(c.clock.Load())
}

// Entry is the result of a lookup.
type Entry struct {
	Found      bool
	Head       records.Head
	Value      []byte // a copy; nil unless it was asked for
	ValueBytes int
}

const (
	// ringCount is the number of independently locked parts of the cache, which lets writers work in parallel.
	ringCount = 16
	// stripeCount is large enough that two keys of one batch rarely share a stripe. Each stripe takes one cache line.
	stripeCount = 4096
	// A value larger than 1/maxEntryShare of the cache is not cached, because it would evict too many other records.
	maxEntryShare = 64
)

// stripe guards the cache entries of the keys that hash to it.
type stripe struct {
	mu sync.Mutex
	// pending counts the writes that have begun and not ended. seq is the value of Cache.clock when the last write ended. Both
	// change only under mu, but may be read without it.
	pending atomic.Int32
	seq     atomic.Uint64
	misses  atomic.Int64
	_       [32]byte // to a full cache line
}

// changedAfter reports whether a write is pending, or has ended since st.seq had the given value. A write that ends sets seq before
// it decrements pending, so no write is missed.
func (st *stripe) changedAfter(seq uint64) bool {
	return st.pending.Load() != 0 || st.seq.Load() != seq
}

// New returns a cache of at most maxBytes.
func New(maxBytes int64) *Cache {
	c := &Cache{
		seed:       maphash.MakeSeed(),
		stripes:    make([]stripe, stripeCount),
		doorkeeper: newDoorkeeper(maxBytes),
		maxBytes:   int(min(maxBytes/maxEntryShare, math.MaxInt32)),
	}
	for i := range c.rings {
		c.rings[i].init(maxBytes / ringCount)
		c.unused.Add(int64(c.rings[i].minCapacity()))
	}
	return c
}

// SetLimit changes the size limit of the cache. maxBytes should be between an eighth of the size given to New and that full size.
func (c *Cache) SetLimit(maxBytes int64) {
	for i := range c.rings {
		for !c.rings[i].approachLimit(maxBytes / ringCount) {
		}
	}
}

// Close frees the memory of the records.
func (c *Cache) Close() {
	if c == nil {
		return
	}
	for i := range c.rings {
		c.rings[i].release()
	}
}

func (c *Cache) hash(shard base.ShardID, key base.Key) uint64 {
	// The two hashes are combined like in boost::hash_combine, so that swapping the primary and the secondary, or moving the boundary
	// between them, changes the result.
	h := maphash.String(c.seed, key.Primary)
	h ^= maphash.String(c.seed, key.Secondary) + 0x9e3779b97f4a7c15 + h<<6 + h>>2
	return h + uint64(shard)
}

func (c *Cache) stripe(hash uint64) *stripe { return &c.stripes[hash%stripeCount] }

func (c *Cache) ring(hash uint64) *ring { return &c.rings[hash/stripeCount%ringCount] }

// Ticket is returned with a miss, and lets the reader pass the record that it then reads from the engine to Offer.
type Ticket struct {
	hash uint64
	seq  uint64
	ok   bool // false if the record must not be inserted
}

// Get looks up a key. After a miss, pass the Ticket to Offer.
func (c *Cache) Get(shard base.ShardID, key base.Key, withValue bool) (Entry, Ticket) {
	return c.GetAt(Latest, shard, key, withValue)
}

// GetAt is like Get, for a snapshot that was taken after the moment at. It misses if the key may have changed since that moment.
func (c *Cache) GetAt(at Moment, shard base.ShardID, key base.Key, withValue bool) (Entry, Ticket) {
	if c == nil {
		return Entry{}, Ticket{}
	}
	hash := c.hash(shard, key)
	st := c.stripe(hash)
	seq := st.seq.Load()
	if st.pending.Load() != 0 || Moment(seq) > at {
		st.misses.Add(1)
		return Entry{}, Ticket{}
	}
	r := c.ring(hash)
	e, neighbors := r.get(address{hash, shard, key}, withValue)
	if at != Latest && st.changedAfter(seq) { // the entry may be newer than the snapshot
		st.misses.Add(1)
		return Entry{}, Ticket{}
	}
	if e.Found {
		r.hits.Add(1)
		return e, Ticket{}
	}
	st.misses.Add(1)
	if c.unused.Load() <= 0 && !c.doorkeeper.admits(hash, neighbors) {
		return Entry{}, Ticket{}
	}
	return Entry{}, Ticket{hash: hash, seq: seq, ok: true}
}

// Offer inserts a copy of a record that a reader found in the engine after a miss. It does nothing if the key was not admitted, the
// value is too large, or a write may have changed the record since the miss.
func (c *Cache) Offer(t Ticket, shard base.ShardID, key base.Key, rec records.Record) {
	if !t.ok || len(rec.Value) > c.maxBytes {
		return
	}
	st := c.stripe(t.hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	if !st.changedAfter(t.seq) {
		c.ring(t.hash).set(address{t.hash, shard, key}, rec.Head(), rec.Value, true)
		if c.unused.Load() > 0 { // otherwise the record has displaced others
			c.unused.Add(-int64(headerBytes + key.Bytes() + len(rec.Value)))
		}
	}
}

// Touch describes one record that a batch writes or deletes.
type Touch struct {
	Key   base.Key
	Shard base.ShardID
	// Off and Len locate the record's value in the encoded batch. They are unused if Deleted is set.
	Off, Len int
	Head     records.Head
	Deleted  bool
	// hash and seq are set by Begin.
	hash uint64
	seq  uint64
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

// End updates the entries of the touched records, and makes them readable again. repr is the encoded batch, which contains their
// values. applied is whether the batch became visible in the engine. If not, the entries are removed.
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
	// Another write to the stripe overlapped with this one if it is still pending, or has ended since Begin. The order in which the
	// engine applied the two is then unknown, so the entry is removed.
	alone := st.pending.Load() == 1 && st.seq.Load() == t.seq
	a := address{t.hash, t.Shard, t.Key}
	if alone && applied && !t.Deleted && t.Len <= c.maxBytes && t.Off+t.Len <= len(repr) {
		c.ring(t.hash).set(a, t.Head, repr[t.Off:][:t.Len], false)
	} else {
		c.remove(a)
	}
	st.seq.Store(c.clock.Add(1))
	st.pending.Add(-1)
}

func (c *Cache) remove(a address) {
	if freed := c.ring(a.hash).remove(a); freed > 0 {
		c.unused.Add(freed)
	}
}

// Remove drops one entry. Call it between BeginAll and EndAll.
func (c *Cache) Remove(shard base.ShardID, key base.Key) {
	if c != nil {
		c.remove(address{c.hash(shard, key), shard, key})
	}
}

// RemoveIf removes the entries for which stale returns true. It visits every entry. Call it between BeginAll and EndAll.
func (c *Cache) RemoveIf(stale func(shard base.ShardID, key base.Key) bool) {
	if c == nil {
		return
	}
	for i := range c.rings {
		c.unused.Add(c.rings[i].removeIf(stale))
	}
}

// Len returns the approximate number of entries.
func (c *Cache) Len() int {
	if c == nil {
		return 0
	}
	items, _ := c.usage()
	return int(items)
}

func (c *Cache) usage() (items, bytes int64) {
	for i := range c.rings {
		n, size := c.rings[i].usage()
		items += n
		bytes += size
	}
	return items, bytes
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
		st.seq.Store(c.clock.Add(1))
		st.pending.Add(-1)
		st.mu.Unlock()
	}
}

// Stats fills in the read cache's entry count, allocated memory, hits and misses.
func (c *Cache) Stats(to *base.StorageStats) {
	if c == nil {
		return
	}
	to.ReadCacheItems, to.ReadCacheBytes = c.usage()
	for i := range c.rings {
		to.ReadCacheHits += c.rings[i].hits.Load()
	}
	for i := range c.stripes {
		to.ReadCacheMisses += c.stripes[i].misses.Load()
	}
}
