package readcache

import "sync/atomic"

const (
	// A slot has, from the top: 16 bits of a hash, a count of recent reads, and the offset of a record plus one. An empty slot is 0.
	tagShift   = 48
	readsShift = 46
	oneRead    = 1 << readsShift
	maxReads   = 3
	offsetMask = oneRead - 1
	// bucketSlots fill one cache line.
	bucketSlots = 8
	bucketBytes = bucketSlots * 8
)

// slot is the entry of a live record in an index. Readers count their reads in it while they share the lock of the ring.
type slot struct{ atomic.Uint64 }

func (s *slot) empty() bool { return s.Load() == 0 }

func (s *slot) offset() int { return int(s.Load()&offsetMask) - 1 }

func (s *slot) reads() int { return int(s.Load() >> readsShift & maxReads) }

func (s *slot) set(hash uint64, reads, offset int) {
	s.Store(hash>>tagShift<<tagShift | uint64(reads)<<readsShift | uint64(offset+1))
}

// countRead writes nothing for a record that is known to be hot.
func (s *slot) countRead() {
	if old := s.Load(); old>>readsShift&maxReads < maxReads {
		s.CompareAndSwap(old, old+oneRead)
	}
}

// index is a hash table without overflow: a record that finds its bucket full replaces another one, unless the index grows.
type index []slot

func (x index) buckets() int { return len(x) / bucketSlots }

func (x index) bucket(hash uint64) []slot {
	const bits = 32 // just below those that are in the slots
	at := uint64(uint32(hash>>(tagShift-bits))) * uint64(x.buckets()) >> bits
	return x[at*bucketSlots:][:bucketSlots]
}

// slotOf returns the slot of the live record at an offset.
func (x index) slotOf(hash uint64, offset int) *slot {
	bucket := x.bucket(hash)
	for i := range bucket {
		if bucket[i].offset() == offset {
			return &bucket[i]
		}
	}
	panic("readcache: a live record has no slot")
}

// coldest returns an empty slot for a hash, or else the one with the fewest reads.
func (x index) coldest(hash uint64) *slot {
	bucket := x.bucket(hash)
	coldest := &bucket[0]
	for i := range bucket {
		if bucket[i].empty() {
			return &bucket[i]
		}
		if bucket[i].reads() < coldest.reads() {
			coldest = &bucket[i]
		}
	}
	return coldest
}
