package kvfsm

import (
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// idsPerBlock gives each ID 16 bits. A full filter then has about 0.15 % false positives.
const idsPerBlock = 16

// bloomFilter is a split block Bloom filter: an ID sets one bit in each of eight 32-bit lanes of one block, so a lookup reads one
// cache line. One goroutine at a time may add, while any others look up.
type bloomFilter struct {
	blocks [][4]atomic.Uint64
	ids    int // number of IDs added
}

func newBloomFilter(capacity int) *bloomFilter {
	return &bloomFilter{blocks: make([][4]atomic.Uint64, capacity/idsPerBlock+1)}
}

func (b *bloomFilter) full() bool { return b.ids >= len(b.blocks)*idsPerBlock }

// locate returns the block of a hash, and 40 bits that choose the bits in it.
func (b *bloomFilter) locate(hash uint64) (block *[4]atomic.Uint64, choices uint64) {
	const mixer = 0x9E3779B97F4A7C15
	return &b.blocks[(hash>>32)*uint64(len(b.blocks))>>32], (hash * mixer) >> 24
}

// bitsOfWord returns a mask with one bit set in each 32-bit half. The lowest ten bits of choices select the two bits.
func bitsOfWord(choices uint64) uint64 { return 1<<(choices&31) | 1<<(32+choices>>5&31) }

func (b *bloomFilter) add(id []byte) {
	block, choices := b.locate(xxhash.Sum64(id))
	for i := range block {
		block[i].Or(bitsOfWord(choices >> (10 * i)))
	}
	b.ids++
}

// mayContain reports whether the ID with the given xxHash may have been added.
func (b *bloomFilter) mayContain(hash uint64) bool {
	block, choices := b.locate(hash)
	for i := range block {
		if bits := bitsOfWord(choices >> (10 * i)); block[i].Load()&bits != bits {
			return false
		}
	}
	return true
}
