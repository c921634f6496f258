package transfer

import (
	"hash/maphash"

	"github.com/distributedcache/cache/examples/client"
)

// A keySet holds up to maxTrackedKeys in a table of 16 MiB.
const maxTrackedKeys, keySetSlots = 1_500_000, 1 << 21

// keySet recognizes repeated keys by their hashes. It serves only for counting, and never decides what is written.
type keySet struct {
	seed  maphash.Seed
	slots []uint64 // open addressing; 0 is empty
	room  int

	highest client.Key
	dropped bool // a key did not fit
	inexact bool // a dropped key may have been repeated, which cannot happen in sorted input
}

func newKeySet() *keySet {
	return &keySet{seed: maphash.MakeSeed(), slots: make([]uint64, keySetSlots), room: maxTrackedKeys}
}

// add records a key and reports whether it was already known.
func (s *keySet) add(key client.Key) (repeated bool) {
	hash := max(maphash.Comparable(s.seed, key), 1)
	i := hash % keySetSlots
	for ; s.slots[i] != 0; i = (i + 1) % keySetSlots {
		if s.slots[i] == hash {
			return true
		}
	}
	if key.Compare(s.highest) > 0 {
		s.highest = key
	} else if s.dropped {
		s.inexact = true
	}
	if s.room == 0 {
		s.dropped = true
		return false
	}
	s.slots[i] = hash
	s.room--
	return false
}
