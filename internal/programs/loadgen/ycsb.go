package loadgen

import (
	"math/rand/v2"
	"sync/atomic"
)

// maxRecent bounds the memory of a recent list to 8 MiB.
const maxRecent = 1 << 20

// recent remembers the numbers of the most recently written keys and picks among them with a Zipf distribution, newest first.
// This is YCSB's "latest" distribution. Only acknowledged writes are added, so a picked key has been written.
type recent struct {
	ring  []atomic.Int64
	added atomic.Int64
	ranks zipf
}

// newRecent returns a list in which keys 0 to n-1 were written in that order.
func newRecent(n int) *recent {
	size := min(max(n, 1), maxRecent)
	r := &recent{ring: make([]atomic.Int64, size), ranks: newZipf(size, zipfTheta)}
	for i := max(n-size, 0); i < n; i++ {
		r.add(i)
	}
	return r
}

func (r *recent) add(key int) { r.ring[(r.added.Add(1)-1)%int64(len(r.ring))].Store(int64(key)) }

func (r *recent) pick(random *rand.Rand) int {
	size := int64(len(r.ring))
	return int(r.ring[(r.added.Load()+size-1-int64(r.ranks.choose(random)))%size].Load())
}

// newNumber returns a key number above the preloaded ones that no other client of any generator gets.
func (t *target) newNumber() int {
	return t.work.Keys + int(t.created.Add(1)-1)*t.parts + t.part
}
