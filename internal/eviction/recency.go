package eviction

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
)

// hashKey returns the hash under which reads of a key are recorded. It is part of the protocol between nodes.
func hashKey(key base.Key) uint64 { return hashIn(xxhash.Sum64String(key.Primary), key.Secondary) }

// hashIn is like hashKey, but takes the hash of the primary. A scan of a primary is recorded as a read of its empty secondary.
func hashIn(primary uint64, secondary string) uint64 {
	if secondary == "" {
		return primary
	}
	return primary ^ bits.RotateLeft64(xxhash.Sum64String(secondary), 17)
}

// readSlots bounds the distinct keys whose reads a node records per tick.
const readSlots = 1 << 15

// readSet collects the hashes of the keys that were read since the last drain. Of two keys in one slot, the first stays.
type readSet [readSlots]atomic.Uint64

func (s *readSet) add(hash uint64) {
	if slot := &s[hash%readSlots]; slot.Load() == 0 { // at most one store per drain, so that readers share the cache line
		slot.Store(hash)
	}
}

// drain appends the hashes to dst and empties the set.
func (s *readSet) drain(dst []uint64) []uint64 {
	for i := range s {
		if s[i].Load() != 0 {
			dst = append(dst, s[i].Swap(0))
		}
	}
	return dst
}

const (
	// The table of read times has one entry for every bytesPerEntry bytes that the rules allow, and takes from 512 KiB to 32 MiB.
	bytesPerEntry, minEntries, maxEntries = 128, 1 << 16, 1 << 22
	// ways is the number of entries in a bucket of the table. A hash may use any entry of its bucket.
	ways = 4
	// An entry has the top bits of a hash, and below them timeBits of milliseconds since the Unix epoch.
	timeBits = 44
	timeMask = 1<<timeBits - 1
)

// readTimes is a hash table of the times at which keys were last read. A full bucket forgets its oldest read. Of two concurrent
// updates, one may be lost.
type readTimes []atomic.Uint64

// entriesFor returns the size of the table for a set of rules.
func entriesFor(rules []base.EvictionRule) int {
	var bytes int64
	for _, r := range rules {
		bytes += r.MaxBytes
	}
	return 1 << bits.Len64(uint64(min(max(bytes/bytesPerEntry, minEntries), maxEntries)-1))
}

func (t readTimes) bucket(hash uint64) readTimes {
	at := int(hash&uint64(len(t)/ways-1)) * ways
	return t[at : at+ways]
}

// record notes that the keys were read at a time.
func (t readTimes) record(hashes []uint64, at time.Time) {
	for _, hash := range hashes {
		bucket, use := t.bucket(hash), 0
		for i := range bucket {
			entry := bucket[i].Load()
			if entry>>timeBits == hash>>timeBits {
				use = i
				break
			}
			if entry&timeMask < bucket[use].Load()&timeMask {
				use = i
			}
		}
		bucket[use].Store(hash&^timeMask | uint64(at.UnixMilli())&timeMask)
	}
}

// last returns when a key was last read; 0 if that is not known.
func (t readTimes) last(hash uint64) base.Version {
	bucket := t.bucket(hash)
	for i := range bucket {
		if entry := bucket[i].Load(); entry>>timeBits == hash>>timeBits {
			return base.Version(entry & timeMask * 1000)
		}
	}
	return 0
}

// rankOf returns the rank of a candidate for eviction: a number that orders candidates by last use, oldest first. Its low bits come
// from the hash and break ties, so that a cutoff can fall inside one batch of writes.
func rankOf(used base.Version, hash uint64) uint64 { return uint64(used)<<tagBits | hash>>(64-tagBits) }

// tagBits is how many bits of a rank come from the hash.
const tagBits = 11

// tagOf returns the bits of a rank that come from the hash, and so do not change when the candidate is used. A plan uses these
// tags to recognize the large candidates that it evicts even if they are used meanwhile. A large candidate takes at least
// 1/largeShare of its rule's size limit, so there are few of them, and their tags are nearly always distinct.
func tagOf(rank uint64) uint64 { return rank & (1<<tagBits - 1) }
