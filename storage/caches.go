package storage

import (
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/scancache"
)

const (
	// getsPerScan is how many hits of the read cache save as much time as one of the scan cache.
	getsPerScan = 50
	// minCacheShare is the fraction of the budget that each cache can always get.
	minCacheShare = 1.0 / 8
	// savingsHalfLife is the half-life of past hits, which determines how fast the shares follow a change in the workload.
	savingsHalfLife = 10 * time.Second
)

// cacheBudget divides Config.ReadCacheBytes between the read cache and the scan cache. Either may use what the other leaves. If
// both need more, they get shares in proportion to the time that their recent hits have saved. Only the maintenance goroutine uses it.
type cacheBudget struct {
	at                  time.Time
	getHits, scanHits   int64   // the hit counters at the last call of divide
	byGets, byScans     float64 // the time that each cache has recently saved, in units of one read cache hit
	readCacheIsNarrowed bool
}

// divide returns the size limits of the read cache and of the scan cache, in bytes.
func (b *cacheBudget) divide(now time.Time, total int64, stats *base.StorageStats) (forGets, forScans int64) {
	kept := math.Exp2(-float64(now.Sub(b.at)) / float64(savingsHalfLife))
	b.byGets = kept*b.byGets + float64(stats.ReadCacheHits-b.getHits)
	b.byScans = kept*b.byScans + getsPerScan*float64(stats.ScanCacheHits-b.scanHits)
	b.at, b.getHits, b.scanHits = now, stats.ReadCacheHits, stats.ScanCacheHits
	share := min(max(b.byScans/(b.byScans+b.byGets+1), minCacheShare), 1-minCacheShare)
	ofScans := int64(share * float64(total))
	return total - min(ofScans, stats.ScanCacheBytes), max(ofScans, total-stats.ReadCacheBytes)
}

// balanceCaches applies the budget to both caches. It costs nothing while the scan cache is empty.
func (s *Store) balanceCaches() {
	if !s.scans.InUse() && !s.budget.readCacheIsNarrowed {
		return
	}
	var stats base.StorageStats
	s.reads.Stats(&stats)
	s.scans.Stats(&stats)
	now := time.Now()
	forGets, forScans := s.budget.divide(now, s.cfg.ReadCacheBytes, &stats)
	s.budget.readCacheIsNarrowed = forGets < s.cfg.ReadCacheBytes
	s.reads.SetLimit(forGets)
	s.scans.Trim(now, forScans)
}

// beginWrite announces a write to the gap index and the scan cache, before the write becomes visible. gaps.endWrite must follow.
func (s *Store) beginWrite(w *gapWrite) {
	s.gaps.beginWrite(w)
	if s.scans.InUse() {
		w.eachChange(s.scans.Mark)
	}
}

// runningChanges yields the changes of the writes between beginWrite and endWrite.
func (s *Store) runningChanges(yield func(scancache.Change) bool) {
	s.gaps.mu.Lock()
	defer s.gaps.mu.Unlock()
	wanted := true
	for _, w := range s.gaps.writing {
		w.eachChange(func(change scancache.Change) { wanted = wanted && yield(change) })
	}
}

// eachChange calls fn for each record or range of records that the write changes. The zero Change stands for all records.
func (w *gapWrite) eachChange(fn func(scancache.Change)) {
	if w.repr == nil {
		fn(scancache.Change{})
		return
	}
	for r := batchrepr.Read(w.repr); ; {
		kind, key, value, ok, err := r.Next()
		switch {
		case !ok || err != nil:
			return // an error is impossible: the batch was encoded in memory
		case keyenc.Space(key[keyenc.PrefixLen-1]) != keyenc.SpaceRecord:
		case kind == pebble.InternalKeyKindRangeDelete:
			fn(scancache.Change{Key: key, End: value})
		default:
			fn(scancache.Change{Key: key})
		}
	}
}
