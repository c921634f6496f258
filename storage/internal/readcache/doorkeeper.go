package readcache

import (
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
)

const (
	// The doorkeeper uses one or two entries per recordsPerMiss cached records. A key whose misses are too far apart to be
	// remembered would displace a hotter record. The table has one entry per doorkeeperBytes of cache, which is enough for records of
	// at least that size.
	recordsPerMiss       = 2
	doorkeeperBytes      = 512
	minDoorkeeperEntries = 1 << 10
	maxDoorkeeperEntries = 1 << 18
	// In a ring with fewer than fewRecords, each record is a large part of the ring, so a key needs a third miss to displace one.
	fewRecords = 32
	// missMask selects the miss count in an entry. The other bits are a fingerprint from the key's hash.
	missMask = 3
)

// doorkeeper is the admission filter: a hash table of recent misses. A full cache admits only keys that miss repeatedly, so that
// reads of cold keys cost little.
type doorkeeper []atomic.Uint32

func newDoorkeeper(cacheBytes int64) doorkeeper {
	return make(doorkeeper, min(max(cacheBytes/doorkeeperBytes, minDoorkeeperEntries), maxDoorkeeperEntries))
}

// admits records a miss, and reports whether the key is worth caching. neighbors is the number of records in the key's ring.
func (d doorkeeper) admits(hash uint64, neighbors int) bool {
	perRing := min(1<<bits.Len(uint(neighbors/recordsPerMiss)), len(d)/ringCount) // a power of two, so that it changes rarely
	entry := &d[hash/stripeCount%uint64(perRing*ringCount)]
	fingerprint, old := uint32(hash>>32)&^missMask, entry.Load()
	switch {
	case old&^missMask != fingerprint:
		// Replace the entry only half of the time. Otherwise two colliding keys that miss alternately would keep each other out forever.
		if old == 0 || rand.Uint32()&1 == 0 {
			entry.Store(fingerprint + 1)
		}
		return false
	case neighbors < fewRecords && old&missMask == 1:
		entry.Store(old + 1)
		return false
	}
	entry.Store(0)
	return true
}
