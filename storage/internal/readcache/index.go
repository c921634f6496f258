package readcache

import (
	"math/bits"
	"slices"
	"sync/atomic"
)

const (
	// From the highest bit, a slot holds a tag (16 bits of the key's hash), a count of recent reads, and the record's position plus
	// one. An empty slot is 0.
	tagShift     = 48
	readsShift   = 46
	oneRead      = 1 << readsShift
	maxReads     = 3
	positionMask = oneRead - 1
	// bucketSlots fill one cache line.
	bucketSlots = 8
	bucketBytes = bucketSlots * 8
	// An index allocates pageBuckets buckets at a time, and starts with at most 1<<startBits buckets.
	pageBuckets = 32
	startBits   = 5
)

// slot is the index entry of a live record. It is atomic because readers count their reads in it under the ring's read lock.
type slot struct{ atomic.Uint64 }

func (s *slot) empty() bool { return s.Load() == 0 }

func (s *slot) position() position { return position(s.Load()&positionMask - 1) }

func (s *slot) reads() int { return int(s.Load() >> readsShift & maxReads) }

func (s *slot) set(hash uint64, reads int, at position) {
	s.Store(hash>>tagShift<<tagShift | uint64(reads)<<readsShift | uint64(at+1))
}

// countRead increments the read count. Once the count is at its maximum it writes nothing, so hot records cause no contention.
func (s *slot) countRead() {
	if old := s.Load(); old>>readsShift&maxReads < maxReads {
		s.CompareAndSwap(old, old+oneRead)
	}
}

type bucket [bucketSlots]slot

// slotOf returns the slot of the live record at a position.
func (b *bucket) slotOf(at position) *slot {
	for i := range b {
		if b[i].position() == at {
			return &b[i]
		}
	}
	panic("readcache: a live record has no slot")
}

// coldest returns an empty slot, or else the one with the fewest reads.
func (b *bucket) coldest() *slot {
	coldest := &b[0]
	for i := range b {
		if b[i].empty() {
			return &b[i]
		}
		if b[i].reads() < coldest.reads() {
			coldest = &b[i]
		}
	}
	return coldest
}

func (b *bucket) used() (slots int) {
	for i := range b {
		if !b[i].empty() {
			slots++
		}
	}
	return slots
}

// take moves a slot of another bucket into this one, which must have room.
func (b *bucket) take(s *slot) { b.coldest().Store(s.Swap(0)) }

// index is a hash table without overflow buckets: a record whose bucket is full replaces another record.
//
// It grows and shrinks by one bucket at a time, using linear hashing. Each round of growth splits every bucket that existed when the
// round began. The last round ends exactly at maxBuckets, so that all buckets of a full index get an equal share of the keys.
type index struct {
	minBuckets int
	maxBuckets int // minBuckets times a power of two

	pages     [][]bucket
	pageBytes int
	buckets   int // the current number of buckets; 0 until start is called
	round     int // the number of buckets at the start of the current round
}

// init empties the index and sets its maximum number of buckets, which it may round up slightly.
func (x *index) init(maxBuckets int) {
	rounds := max(bits.Len(uint(maxBuckets))-startBits, 0)
	minBuckets := (maxBuckets-1)>>rounds + 1
	*x = index{minBuckets: minBuckets, maxBuckets: minBuckets << rounds, round: minBuckets}
}

func (x *index) allocated() int { return x.pageBytes + cap(x.pages)*sliceBytes }

// maxAllocated returns the approximate memory size of the index at its maximum number of buckets.
func (x *index) maxAllocated() int {
	return x.maxBuckets*bucketBytes + (x.maxBuckets/pageBuckets+1)*sliceBytes
}

func (x *index) at(number int) *bucket {
	return &x.pages[uint(number)/pageBuckets][uint(number)%pageBuckets]
}

func (x *index) bucket(hash uint64) *bucket {
	const hashBits = 32 // the bits directly below the slot's tag
	number := int(uint32(hash>>(tagShift-hashBits)) % uint32(2*x.round))
	if number >= x.buckets { // not split yet
		number -= x.round
	}
	return x.at(number)
}

// start allocates the first buckets, unless the index has them.
func (x *index) start() {
	if x.buckets == 0 {
		x.addPage()
		x.buckets = x.minBuckets
	}
}

func (x *index) addPage() {
	page := make([]bucket, min(pageBuckets, x.maxBuckets-x.buckets))
	x.pages = append(x.pages, page)
	x.pageBytes += len(page) * bucketBytes
}

// split adds a bucket. hashOf returns the hash of a record.
func (x *index) split(hashOf func(position) uint64) {
	if x.buckets%pageBuckets == 0 {
		x.addPage()
	}
	old, added := x.at(x.buckets-x.round), x.at(x.buckets)
	x.buckets++
	if x.buckets == 2*x.round {
		x.round *= 2
	}
	for i := range old {
		if s := &old[i]; !s.empty() && x.bucket(hashOf(s.position())) == added {
			added.take(s)
		}
	}
}

// merge undoes the last split. It does nothing at the smallest size, or if the slots do not fit into one bucket.
func (x *index) merge() {
	if x.buckets <= x.minBuckets {
		return
	}
	round := x.round
	if x.buckets == round {
		round /= 2
	}
	last, kept := x.at(x.buckets-1), x.at(x.buckets-1-round)
	if last.used()+kept.used() > bucketSlots {
		return
	}
	for i := range last {
		if !last[i].empty() {
			kept.take(&last[i])
		}
	}
	x.buckets--
	x.round = round
	if x.buckets%pageBuckets == 0 {
		x.removePage()
	}
}

func (x *index) removePage() {
	last := len(x.pages) - 1
	x.pageBytes -= len(x.pages[last]) * bucketBytes
	x.pages[last] = nil
	x.pages = x.pages[:last]
	if cap(x.pages) > 4*len(x.pages) {
		x.pages = slices.Clone(x.pages)
	}
}
