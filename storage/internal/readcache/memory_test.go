package readcache

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage/internal/records"
)

// A cache allocates at most memoryFactor times its live records, each counted with recordOverhead, plus fixedBytes.
// storage/DESIGN.md states these figures.
const (
	memoryFactor   = 4
	recordOverhead = 100
	fixedBytes     = 1536 << 10
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // pooled objects survive one collection
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// memoryHistory uses a cache as the store does. Its values are parts of one slice, so it allocates nothing that lasts.
type memoryHistory struct {
	*Cache
	rand   *rand.Rand
	keys   []base.Key
	values []byte
}

func (h *memoryHistory) read(key base.Key, size int) (hit bool) {
	e, ticket := h.Get(0, key, true)
	h.Offer(ticket, 0, key, records.Record{Version: 1, Value: h.values[:size]})
	return e.Found
}

func (h *memoryHistory) write(t Touch) {
	touched := []Touch{t}
	h.Begin(touched)
	h.End(touched, h.values, true)
}

// phase reads, rewrites, deletes or clears some of the keys, with values of up to a random size.
func (h *memoryHistory) phase() {
	const maxPhaseBytes = 4 << 20
	largest := 1 << h.rand.IntN(19)
	keys := h.keys[:1+h.rand.IntN(min(len(h.keys), maxPhaseBytes/largest))]
	switch kind := h.rand.IntN(8); {
	case kind < 3:
		for _, key := range keys {
			h.read(key, h.rand.IntN(largest))
		}
	case kind < 6:
		for range min(maxPhaseBytes/largest*4, 20_000) {
			h.write(Touch{Key: keys[h.rand.IntN(len(keys))], Len: h.rand.IntN(largest)})
		}
	case kind < 7:
		for _, key := range keys {
			h.write(Touch{Key: key, Deleted: true})
		}
	default:
		kept := keys[len(keys)-1].Primary
		h.BeginAll()
		h.RemoveIf(func(_ base.ShardID, key base.Key) bool { return key.Primary < kept })
		h.EndAll()
	}
}

// liveBytes returns the size of the records that reads find.
func (h *memoryHistory) liveBytes() (bytes int64) {
	for _, key := range h.keys {
		if e, _ := h.Get(0, key, false); e.Found {
			bytes += int64(key.Bytes() + e.ValueBytes + recordOverhead)
		}
	}
	return bytes
}

// The heap is measured, so this test must not run in parallel with others.
func TestMemoryFollowsTheLiveRecords(t *testing.T) {
	testkit.CITier(t)
	h := &memoryHistory{rand: testkit.Rand(t), keys: make([]base.Key, 10_000), values: make([]byte, 1<<18)}
	for i := range h.keys {
		h.keys[i] = base.K(fmt.Sprintf("%05d", i), "")
	}
	for _, limit := range []int64{1 << 20, 8 << 20, 64 << 20, 16 << 30, math.MaxInt64} {
		before := liveHeap()
		h.Cache = New(limit)
		for phase := range 12 {
			h.phase()
			var stats base.StorageStats
			h.Stats(&stats)
			allocated, live := liveHeap()-before, h.liveBytes()
			if allocated > min(memoryFactor*live, limit)+fixedBytes {
				t.Fatalf("limit %d, phase %d: %d bytes are allocated for %d live ones", limit, phase, allocated, live)
			}
			if unreported := allocated - stats.ReadCacheBytes; unreported < 0 || unreported > fixedBytes {
				t.Fatalf("limit %d, phase %d: %d bytes are allocated, and %d reported", limit, phase, allocated, stats.ReadCacheBytes)
			}
		}
		h.Close()
		h.Cache = nil
	}
}

// zipfHitRate reads keys with Zipf's distribution, and returns the percentage of hits once the cache is warm.
func zipfHitRate(r *rand.Rand, limit int64, keys, valueBytes, reads int, skew float64) float64 {
	h := &memoryHistory{Cache: New(limit), values: make([]byte, valueBytes)}
	defer h.Close()
	zipf, hits := rand.NewZipf(r, skew, 1, uint64(keys-1)), 0
	for i := range 2 * reads {
		if h.read(base.K(fmt.Sprint(zipf.Uint64()), ""), valueBytes) && i >= reads {
			hits++
		}
	}
	return 100 * float64(hits) / float64(reads)
}

// The cache has room for 270 of 2,000 values. The 270 most popular ones get 77% of the reads.
func TestHitRateWithFewRecords(t *testing.T) {
	if rate := zipfHitRate(testkit.Rand(t), 1<<20, 2000, 3700, 30_000, 1.01); rate < 71 {
		t.Errorf("%.1f%% of the reads hit", rate)
	}
}

// A working set that is read in a cycle replaces an earlier one.
func TestFullCacheAdmitsNewKeys(t *testing.T) {
	const keys, valueBytes = 300, 1000
	h := &memoryHistory{Cache: New(1 << 20), values: make([]byte, valueBytes)}
	defer h.Close()
	hits := 0
	for _, set := range []string{"a", "b", "c", "d", "e", "f"} {
		for range 40 {
			hits = 0
			for i := range keys {
				if h.read(base.K(set, fmt.Sprint(i)), valueBytes) {
					hits++
				}
			}
		}
	}
	if hits < keys*95/100 {
		t.Errorf("%d of %d reads hit", hits, keys)
	}
}

func BenchmarkZipfHitRate(b *testing.B) {
	for _, c := range []struct {
		keys, valueBytes int
		skew             float64
	}{{2000, 30_000, 1.01}, {10_000, 30_000, 1.1}, {100_000, 1000, 1.1}, {1_000_000, 100, 1.01}} {
		b.Run(fmt.Sprintf("keys=%d/bytes=%d/skew=%v", c.keys, c.valueBytes, c.skew), func(b *testing.B) {
			b.ReportMetric(zipfHitRate(testkit.Rand(b), 8<<20, c.keys, c.valueBytes, testkit.Sized(100_000, 1000), c.skew), "%hits")
		})
	}
}
