package readcache

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

const (
	// bytesPerSlot is the ring's memory per index slot. With smaller records on average, the index fills up before the queue.
	bytesPerSlot = 160
	// maxRingBytes is the largest ring whose buckets can be addressed with 32 bits of the hash.
	maxRingBytes = min(1<<39, math.MaxInt/maxSlack)
	// A ring allocates at most maxSlack times its live records, plus minRingBytes and its index.
	maxSlack     = 4
	minRingBytes = 5 << 10
	// While a ring is less than minLivePercent live, compactionPace bytes are swept for each byte that dies. The sweep then
	// completes a full cycle before the queue grows to 3.4 times the size of its live records.
	minLivePercent = 40
	compactionPace = 10
	// The index has between one and indexSlack buckets for each record, unless it has reached a limit.
	indexSlack = 2

	// Work is measured in bytes copied. Visiting a record counts as recordWork more, because it misses the CPU cache.
	recordWork = 512
	// An insert may spend searchWork, about 200 small records, on searching for records that have not been read recently. In addition,
	// it may sweep searchRecords records of its own size, up to a total of maxSearchWork. With only 8, large values
	// lose 0.7% of their hits.
	searchWork    = 128 << 10
	searchRecords = 64
	maxSearchWork = 8 << 20
)

// ring is one independently locked part of the cache. It stores records in a queue of bytes, so that the garbage collector has no
// pointers to scan. It is safe for concurrent use.
//
// New records are appended. A removed or replaced record is only marked as dead. A sweep takes records from the front of the queue: it
// drops the dead ones, and appends the live ones again. Once the ring has reached its capacity and is more than half live, the sweep
// also evicts the records that have not been read recently. This is the CLOCK algorithm.
//
// Writes to the store wait for the ring's lock, so the work of a call depends only on the size of records, and never on the size of the
// ring. Only removeIf visits all records.
type ring struct {
	// Readers write hits and mu, so these share a cache line, and no other field does.
	_    [64]byte
	hits atomic.Int64
	mu   sync.RWMutex // protects what follows
	_    [64]byte

	limit int // the maximum bytes of queue and index together
	index index
	queue queue
	items int   // live records
	bytes int   // their size
	work  int64 // the total work of sweeping and of resizing the index; see recordWork
}

func (r *ring) init(limit int64) {
	r.limit = validLimit(limit)
	r.index.init(max(r.limit/bytesPerSlot/bucketSlots, 1))
	r.queue.init(r.limit)
}

func validLimit(limit int64) int { return int(min(max(limit, bucketBytes), maxRingBytes)) }

// approachLimit moves the ring's limit toward the given one, and reports whether it has reached it. It lowers the limit in steps, so
// that one call does no more work than an insert.
func (r *ring) approachLimit(limit int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted, before := validLimit(limit), r.bytes
	r.limit = max(wanted, min(r.limit, r.queue.allocated()+r.index.allocated())-searchWork/2)
	r.makeRoom(0)
	r.shrink(before - r.bytes)
	return r.limit == wanted
}

// capacity returns how long the queue may be.
func (r *ring) capacity() int { return r.limit - r.index.allocated() - r.queue.overhead() }

// minCapacity returns the capacity of a ring that is full of small records.
func (r *ring) minCapacity() int {
	return r.limit - r.index.maxAllocated() - r.queue.maxOverhead(r.limit)
}

// find returns the slot and the header of a live record, or nil, and positions the cursor value at the record's value. The header
// may be a copy in buffer. REQUIRES: r.mu is held.
func (r *ring) find(a address, buffer *header, value *cursor) (*slot, *header) {
	if r.items == 0 {
		return nil, nil
	}
	b := r.index.bucket(a.hash)
	for i := range b {
		s := &b[i]
		if s.Load()>>tagShift != a.hash>>tagShift || s.empty() {
			continue
		}
		*value = r.queue.at(s.position())
		if h := value.header(buffer); value.matchesKey(h, a) {
			return s, h
		}
	}
	return nil, nil
}

// get returns a record, with a copy of its value if that is wanted. It also returns how many records the ring has.
func (r *ring) get(a address, withValue bool) (e Entry, items int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	var buffer header
	var value cursor
	s, h := r.find(a, &buffer, &value)
	if s == nil {
		return e, r.items
	}
	s.countRead()
	e = Entry{Found: true, Head: h.head(), ValueBytes: h.valueBytes()}
	if withValue {
		e.Value = value.clone(e.ValueBytes)
	}
	return e, r.items
}

// set replaces a cached record. If the record is not cached, set adds it only if insert is true.
func (r *ring) set(a address, head records.Head, value []byte, insert bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var buffer header
	var old cursor
	s, h := r.find(a, &buffer, &old)
	switch {
	case s == nil && insert:
		r.shrink(r.add(a, head, value, 0))
	case s == nil:
	case h.valueBytes() == len(value):
		h.setHead(head)
		if h == &buffer {
			start := r.queue.at(s.position())
			start.write(buffer[:])
		}
		old.write(value)
	default:
		reads := s.reads()
		deadBytes := r.drop(s)
		deadBytes += r.add(a, head, value, reads)
		r.shrink(deadBytes)
	}
}

// remove removes a record and returns its size, or 0 if it was not cached.
func (r *ring) remove(a address) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, _ := r.find(a, new(header), new(cursor))
	if s == nil {
		return 0
	}
	deadBytes := r.drop(s)
	r.shrink(deadBytes)
	return int64(deadBytes)
}

// removeIf removes the live records for which stale returns true, and returns their total size.
func (r *ring) removeIf(stale func(base.ShardID, base.Key) bool) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.items == 0 {
		return 0
	}
	var buffer header
	deadBytes := 0
	c := r.queue.at(r.queue.start())
	for left := r.queue.length; left > 0; {
		at := c.position()
		h := c.header(&buffer)
		left -= h.size()
		if !h.live() {
			c.skip(h.size() - headerBytes)
			continue
		}
		primary := c.text(h.primaryBytes())
		secondary := c.text(h.secondaryBytes())
		c.skip(h.valueBytes())
		if stale(h.shard(), base.K(primary, secondary)) {
			deadBytes += r.drop(r.index.bucket(h.hash()).slotOf(at))
		}
	}
	r.shrink(deadBytes)
	return int64(deadBytes)
}

// drop frees a slot, marks its record as dead, and returns the record's size.
// REQUIRES: r.mu is held for writing. The same holds for all following methods up to shrink.
func (r *ring) drop(s *slot) int {
	var buffer header
	start := r.queue.at(s.position())
	c := start
	h := c.header(&buffer)
	h[liveOffset] = 0
	if h == &buffer {
		start.write(buffer[:])
	}
	r.forget(s, h.size())
	return h.size()
}

// forget frees a slot, and subtracts its record of the given size from the counts.
func (r *ring) forget(s *slot, size int) {
	r.items--
	r.bytes -= size
	s.Store(0)
}

// add appends a record that is not in the ring, unless it would take more than half of the ring. If its bucket is full, the record
// replaces another one, whose size add returns.
func (r *ring) add(a address, head records.Head, value []byte, reads int) (deadBytes int) {
	size := headerBytes + a.key.Bytes() + len(value)
	if size > r.minCapacity()/2 {
		return 0
	}
	r.index.start()
	if r.index.buckets <= r.items && r.index.buckets < r.index.maxBuckets {
		r.index.split(r.hashAt)
	}
	s := r.index.bucket(a.hash).coldest()
	if !s.empty() {
		deadBytes = r.drop(s)
	}
	r.queue.choosePageSize(r.bytes + size)
	r.makeRoom(size)

	var h header
	h.fill(a, head, len(value))
	at := r.queue.extend(size)
	c := r.queue.at(at)
	c.write(h[:])
	c.writeString(a.key.Primary)
	c.writeString(a.key.Secondary)
	c.write(value)
	s.set(a.hash, reads, at)
	r.items++
	r.bytes += size
	return deadBytes
}

func (r *ring) hashAt(at position) uint64 {
	r.work += recordWork
	c := r.queue.at(at)
	return c.header(new(header)).hash()
}

// makeRoom sweeps until size more bytes fit. Once it has used up its work budget, it evicts the oldest records even if they are hot.
func (r *ring) makeRoom(size int) {
	capacity := r.capacity()
	deadline := r.work + min(searchWork+searchRecords*int64(size), maxSearchWork)
	for r.queue.length > max(capacity-size, 0) {
		switch {
		case r.work >= deadline:
			r.sweepOne(maxReads + 1)
		case 2*(r.bytes+size) > capacity:
			r.sweepOne(1)
		default:
			r.sweepOne(0)
		}
	}
}

// sweepOne processes the oldest record, and returns its size. It drops a dead record, and evicts a live one whose read count is below
// aging. Otherwise it subtracts aging from the read count, and moves the record to the end.
func (r *ring) sweepOne(aging int) int {
	at := r.queue.start()
	c := r.queue.at(at)
	h := c.header(new(header))
	size, hash := h.size(), h.hash()
	r.work += recordWork
	if !h.live() {
		r.queue.discard(size)
		return size
	}
	s := r.index.bucket(hash).slotOf(at)
	if s.reads() < aging {
		r.forget(s, size)
		r.queue.discard(size)
		return size
	}
	r.work += int64(size)
	s.set(hash, s.reads()-aging, r.queue.rotate(size))
	return size
}

// sparse reports whether the ring needs compaction.
func (r *ring) sparse() bool { return 100*int64(r.bytes) < minLivePercent*int64(r.queue.length) }

// shrink frees memory after records with a total size of deadBytes have been dropped. Its work is proportional to that size.
func (r *ring) shrink(deadBytes int) {
	r.queue.choosePageSize(r.bytes)
	for due := compactionPace * int64(deadBytes); due > 0 && r.sparse(); {
		due -= int64(r.sweepOne(0))
	}
	enough := max(indexSlack*r.items, r.index.minBuckets)
	for due := deadBytes / headerBytes * indexSlack; due > 0 && r.index.buckets > enough; due-- {
		r.work += recordWork
		r.index.merge()
	}
	allowed := maxSlack*r.bytes + minRingBytes
	r.queue.trim(min(allowed, r.limit-r.index.allocated()))
	if r.queue.allocated() <= allowed {
		return
	}
	// After the compaction above, only one cause remains: the records fit in a few pages, which were sized for many more records.
	// Move them to smaller pages.
	r.queue.truncateNewestPage()
	for left := r.queue.length; left > 0; {
		left -= r.sweepOne(0)
	}
	r.queue.trim(allowed)
}

// usage returns the number of live records, and the bytes that are allocated.
func (r *ring) usage() (items, bytes int64) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return int64(r.items), int64(r.queue.allocated() + r.index.allocated())
}

// release empties the ring and frees its memory.
func (r *ring) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index.init(r.index.maxBuckets)
	r.queue.init(r.limit)
	r.items = 0
	r.bytes = 0
}
