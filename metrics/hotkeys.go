package metrics

import (
	"cmp"
	"container/heap"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// hotTracked is how many keys are tracked. SpaceSaving finds every key with more than 1/hotTracked of all accesses. With the
	// longest keys, the entries take 2 MiB.
	hotTracked = 512
	// hotHalfLife is the time after which an access counts half.
	hotHalfLife = 30 * time.Second
	// hotWindow is the period over which the sampling rate is adapted, and hotSamples the most samples wanted in one period. At half a
	// microsecond each, they take 0.1% of one core.
	hotWindow  = time.Second
	hotSamples = 2000
	// hotMaxShift limits the sampling rate to no less than 1 in 65536.
	hotMaxShift = 16
)

// hotKeys finds the most accessed keys, with the SpaceSaving sketch (Metwally, Agrawal, El Abbadi 2005) over a sample of the
// accesses. Under light load every access is sampled. The sampling rate is halved whenever a window has too many samples. Counts decay
// with hotHalfLife.
type hotKeys struct {
	shift atomic.Uint32 // one access in 1<<shift is sampled

	// mu protects the fields below. touch never waits for it.
	mu      sync.Mutex
	epoch   time.Time
	entries map[base.Key]*hotEntry
	heap    hotHeap       // a min-heap by count
	decayed time.Duration // when counts were last halved, since epoch
	window  time.Duration // when the current window began, since epoch
	samples int           // samples taken in the current window
}

// Use is what an operation does with a key.
type Use uint8

// The uses of a key.
const (
	Read Use = iota
	Written
	numUses
)

// hotEntry is one tracked key. Apart from sampling noise, count exceeds the true count by at most over.
type hotEntry struct {
	key       base.Key
	count     float64
	overcount float64
	variance  float64          // the variance of count that sampling causes
	uses      [numUses]float64 // reads and writes since the key has been tracked
	bytes     float64          // the bytes of those reads and writes
	index     int              // the position in the heap
}

// touch counts an access of key if it is sampled. It drops the sample if the lock is busy, which affects all keys equally.
func (h *hotKeys) touch(key base.Key, use Use, bytes int) {
	shift := h.shift.Load()
	if rand.Uint32()&(1<<shift-1) != 0 || !h.mu.TryLock() {
		return
	}
	defer h.mu.Unlock()
	now := time.Since(h.epoch)
	h.adapt(now)
	h.decay(now)
	weight := float64(uint32(1) << shift)
	e := h.add(key, weight)
	e.uses[use] += weight
	e.bytes += weight * float64(bytes)
}

// adapt counts a sample and chooses the sampling rate.
// REQUIRES: mu is held.
func (h *hotKeys) adapt(now time.Duration) {
	h.samples++
	shift := h.shift.Load()
	switch {
	case h.samples > hotSamples:
		h.shift.Store(min(shift+1, hotMaxShift))
	case now-h.window < hotWindow:
		return
	case h.samples < hotSamples/4 && shift > 0:
		h.shift.Store(shift - 1)
	}
	h.window, h.samples = now, 0
}

// decay halves all counts once for each half-life that has passed.
// REQUIRES: mu is held.
func (h *hotKeys) decay(now time.Duration) {
	halvings := int((now - h.decayed) / hotHalfLife)
	if halvings == 0 {
		return
	}
	h.decayed += time.Duration(halvings) * hotHalfLife
	factor := math.Ldexp(1, -halvings)
	for _, e := range h.heap { // scaling all counts preserves the heap order
		e.count *= factor
		e.overcount *= factor
		e.variance *= factor * factor
		for i := range e.uses {
			e.uses[i] *= factor
		}
		e.bytes *= factor
	}
	for len(h.heap) > 0 && h.heap[0].count < 0.5 {
		delete(h.entries, h.heap[0].key)
		heap.Pop(&h.heap)
	}
}

// add counts weight accesses of key. If all entries are in use, an untracked key replaces the key with the lowest count, and
// inherits that count as its error.
// REQUIRES: mu is held.
func (h *hotKeys) add(key base.Key, weight float64) *hotEntry {
	e := h.entries[key]
	switch {
	case e != nil:
	case len(h.heap) < hotTracked:
		e = &hotEntry{index: len(h.heap)}
		heap.Push(&h.heap, e)
		h.track(e, key)
	default:
		e = h.heap[0]
		delete(h.entries, e.key)
		*e = hotEntry{count: e.count, overcount: e.count, index: e.index}
		h.track(e, key)
	}
	e.count += weight
	e.variance += weight * (weight - 1)
	heap.Fix(&h.heap, e.index)
	return e
}

// track makes e the entry of key. It copies the key, because the caller's strings may point into a large buffer.
func (h *hotKeys) track(e *hotEntry, key base.Key) {
	e.key = base.Key{Primary: strings.Clone(key.Primary), Secondary: strings.Clone(key.Secondary)}
	h.entries[e.key] = e
}

// top returns the k hottest keys.
func (h *hotKeys) top(k int) []base.HotKey {
	h.mu.Lock()
	h.decay(time.Since(h.epoch))
	keys := make([]base.HotKey, 0, len(h.heap))
	for _, e := range h.heap {
		// The error is the bound of SpaceSaving plus three standard deviations of sampling noise.
		over := min(e.overcount+3*math.Sqrt(e.variance), e.count)
		keys = append(keys, base.HotKey{
			Key: e.key, Count: uint64(math.Round(e.count)), Error: uint64(math.Ceil(over)),
			Reads: uint64(math.Round(e.uses[Read])), Writes: uint64(math.Round(e.uses[Written])), Bytes: uint64(math.Round(e.bytes)),
		})
	}
	h.mu.Unlock()
	slices.SortFunc(keys, func(a, b base.HotKey) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), a.Key.Compare(b.Key))
	})
	return keys[:min(max(k, 0), len(keys))]
}

// hotHeap is a heap.Interface that keeps each entry's index.
type hotHeap []*hotEntry

func (h hotHeap) Len() int           { return len(h) }
func (h hotHeap) Less(i, j int) bool { return h[i].count < h[j].count }
func (h hotHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *hotHeap) Push(x any) { *h = append(*h, x.(*hotEntry)) }
func (h *hotHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return last
}
