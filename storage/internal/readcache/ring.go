package readcache

import (
	"math"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

const (
	// bytesPerSlot is the smallest average size of records that can fill a ring.
	bytesPerSlot = 160
	// minRingBytes is what a ring starts with, and maxRingBytes what an offset in a slot can address.
	minRingBytes = 4 << 10
	maxRingBytes = min(1<<39, math.MaxInt/maxSlack)
	// A ring is resized to growth times its live records, and shrinks once it is maxSlack times as large as they are.
	// Likewise its index has between one and maxSlack buckets for each record, unless it has reached its limit.
	growth   = 2
	maxSlack = 4
)

// ring keeps records in one byte slice, which has no pointers for the garbage collector to scan. It is safe for concurrent use.
//
// New records are appended at head. When they reach the end of the slice, a sweep begins at its start, and makes room ahead of
// them: it drops dead records, and moves live ones down to head. Once the ring has reached its capacity and is more than half
// live, the sweep also evicts the records that have not been read lately. This is the CLOCK algorithm.
type ring struct {
	limit      int // of data and slots together
	maxBuckets int

	mu    sync.RWMutex // protects what follows
	slots index
	data  []byte
	// The records are data[tail:end], which the sweep has yet to visit, and then data[:head].
	head  int
	tail  int
	end   int
	items int // live records
	bytes int // their size
}

func (r *ring) init(limit int64) {
	r.limit = int(min(max(limit, bucketBytes), maxRingBytes))
	r.maxBuckets = max(r.limit/bytesPerSlot/bucketSlots, 1)
}

// capacity returns the limit of data while the index has a number of buckets. It changes in steps, since a change moves all records.
func (r *ring) capacity(buckets int) int {
	if fewBuckets := max(r.maxBuckets/16, 1); buckets <= fewBuckets {
		return r.limit - fewBuckets*bucketBytes
	}
	return r.minCapacity()
}

func (r *ring) minCapacity() int { return r.limit - r.maxBuckets*bucketBytes }

func (r *ring) at(offset int) ringRecord { return r.data[offset:] }

// find returns a live record and its slot, or nil. REQUIRES: r.mu is held.
func (r *ring) find(a address) (ringRecord, *slot) {
	if r.items == 0 {
		return nil, nil
	}
	bucket := r.slots.bucket(a.hash)
	for i := range bucket {
		s := &bucket[i]
		if s.Load()>>tagShift != a.hash>>tagShift || s.empty() {
			continue
		}
		rec := r.at(s.offset())
		primary, secondary, _ := rec.parts()
		if rec.shard() == a.shard && string(primary) == a.key.Primary && string(secondary) == a.key.Secondary {
			return rec, s
		}
	}
	return nil, nil
}

// get returns a record, with a copy of its value if that is wanted. It also returns how many records the ring has.
func (r *ring) get(a address, withValue bool) (e Entry, items int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	rec, s := r.find(a)
	if rec == nil {
		return e, r.items
	}
	s.countRead()
	_, _, value := rec.parts()
	e = Entry{Found: true, Head: rec.head(), ValueBytes: len(value)}
	if withValue {
		e.Value = records.Clone(value)
	}
	return e, r.items
}

// set replaces a record. With insert, it also adds one.
func (r *ring) set(a address, head records.Head, value []byte, insert bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rec, s := r.find(a)
	if rec == nil {
		if insert {
			r.add(a, head, value, 0)
		}
		return
	}
	if _, _, old := rec.parts(); len(old) == len(value) {
		rec.setHead(head)
		copy(old, value)
		return
	}
	reads := s.reads()
	r.drop(s)
	r.add(a, head, value, reads)
	r.shrink()
}

// remove returns the number of bytes that the record took.
func (r *ring) remove(a address) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	rec, s := r.find(a)
	if rec == nil {
		return 0
	}
	size := rec.size()
	r.drop(s)
	r.shrink()
	return int64(size)
}

// removeIf visits all live records, and returns the number of bytes that the removed ones took.
func (r *ring) removeIf(stale func(base.ShardID, base.Key) bool) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.bytes
	r.eachLive(func(rec ringRecord, offset int) {
		primary, secondary, _ := rec.parts()
		if stale(rec.shard(), base.K(string(primary), string(secondary))) {
			r.drop(r.slots.slotOf(rec.hash(), offset))
		}
	})
	r.shrink()
	return int64(before - r.bytes)
}

// eachLive visits the live records, oldest first. REQUIRES: r.mu is held for writing, as for the methods up to reindex.
func (r *ring) eachLive(visit func(rec ringRecord, offset int)) {
	for _, span := range [][2]int{{r.tail, r.end}, {0, r.head}} {
		for offset := span[0]; offset < span[1]; offset += r.at(offset).size() {
			if rec := r.at(offset); rec.live() {
				visit(rec, offset)
			}
		}
	}
}

// drop frees a slot, and marks its record as dead.
func (r *ring) drop(s *slot) {
	rec := r.at(s.offset())
	rec[liveOffset] = 0
	r.items--
	r.bytes -= rec.size()
	s.Store(0)
}

// add appends a record that the ring does not have, unless it would take more than half of it.
func (r *ring) add(a address, head records.Head, value []byte, reads int) {
	size := headerBytes + a.key.Bytes() + len(value)
	if size > r.minCapacity()/2 {
		return
	}
	s := r.freeSlot(a.hash)
	r.makeRoom(size)
	s.set(a.hash, reads, r.head)
	r.at(r.head).fill(a, head, value)
	r.head += size
	r.items++
	r.bytes += size
}

// makeRoom frees size bytes at head.
func (r *ring) makeRoom(size int) {
	capacity := r.capacity(r.slots.buckets())
	for {
		crowded := growth*(r.bytes+size) > len(r.data)
		sweeping := r.tail < r.end
		switch {
		case len(r.data) > capacity: // the index has grown
			r.evictTo(capacity)
			r.resize(capacity)
		case sweeping && r.tail-r.head >= size, !sweeping && len(r.data)-r.head >= size:
			return
		case sweeping:
			r.sweepOne(crowded && len(r.data) == capacity)
		case crowded && len(r.data) < capacity:
			r.resize(max(r.bytes+size, len(r.data)*3/4)) // a half more at least, so that growing stays rare
		default:
			r.tail, r.end, r.head = 0, r.head, 0
		}
	}
}

// sweepOne passes the oldest record.
func (r *ring) sweepOne(evict bool) {
	offset, rec := r.tail, r.at(r.tail)
	size := rec.size()
	r.tail += size
	if !rec.live() {
		return
	}
	s := r.slots.slotOf(rec.hash(), offset)
	reads := s.reads()
	if evict {
		reads--
	}
	if reads < 0 {
		r.drop(s)
		return
	}
	s.set(rec.hash(), reads, r.head)
	r.head += copy(r.data[r.head:], rec[:size])
}

// evictTo drops the oldest records until the others have at most so many bytes.
func (r *ring) evictTo(bytes int) {
	r.eachLive(func(rec ringRecord, offset int) {
		if r.bytes > bytes {
			r.drop(r.slots.slotOf(rec.hash(), offset))
		}
	})
}

// shrink gives back what the live records no longer need.
func (r *ring) shrink() {
	if len(r.data) > max(maxSlack*r.bytes, minRingBytes) {
		r.resize(r.bytes)
	}
	if r.slots.buckets() > max(maxSlack*r.items, 1) {
		r.reindex(r.items)
	}
}

// resize moves the live records to a new slice that suits so many bytes.
func (r *ring) resize(bytes int) {
	data, head := make([]byte, min(max(growth*bytes, minRingBytes), r.capacity(r.slots.buckets()))), 0
	moved := make([]*slot, 0, r.items) // the offsets change afterward, since slotOf could confuse new ones with old ones
	r.eachLive(func(rec ringRecord, offset int) {
		moved = append(moved, r.slots.slotOf(rec.hash(), offset))
		head += copy(data[head:], rec[:rec.size()])
	})
	r.data, r.head, r.tail, r.end = data, 0, 0, 0
	for _, s := range moved {
		rec := r.at(r.head)
		s.set(rec.hash(), s.reads(), r.head)
		r.head += rec.size()
	}
}

// freeSlot returns an empty slot for a hash. If its bucket is full, the index grows or a record is evicted.
func (r *ring) freeSlot(hash uint64) *slot {
	if r.slots == nil {
		r.reindex(1)
	}
	s := r.slots.coldest(hash)
	for !s.empty() && r.slots.buckets() < min(r.items, r.maxBuckets) {
		r.reindex(growth * r.slots.buckets())
		s = r.slots.coldest(hash)
	}
	if !s.empty() {
		r.drop(s)
	}
	return s
}

// reindex moves the slots to a new index.
func (r *ring) reindex(buckets int) {
	old := r.slots
	r.slots = make(index, min(max(buckets, 1), r.maxBuckets)*bucketSlots)
	for i := range old {
		if old[i].empty() {
			continue
		}
		s := r.slots.coldest(r.at(old[i].offset()).hash())
		if !s.empty() {
			r.drop(s)
		}
		s.Store(old[i].Load())
	}
}

// usage returns the number of live records, and the bytes that are allocated.
func (r *ring) usage() (items, bytes int64) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return int64(r.items), int64(len(r.data) + r.slots.buckets()*bucketBytes)
}

// release gives the memory back.
func (r *ring) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots, r.data = nil, nil
	r.head, r.tail, r.end, r.items, r.bytes = 0, 0, 0, 0, 0
}
