// Package history samples a node's activity once a minute, and keeps the samples in memory. That is enough to see when a problem
// began. Use Prometheus for a longer history.
package history

import (
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

// Every is between two samples.
const Every = time.Minute

// MaxRetention bounds how long samples are kept: a month takes 6 MB.
const MaxRetention = 31 * 24 * time.Hour

// Sample is what a node did since the sample before, and its sizes at the time.
type Sample struct {
	At         time.Time     `json:"at"`
	Reads      float64       `json:"reads"`  // a second
	Writes     float64       `json:"writes"` // a second
	Errors     float64       `json:"errors"` // a second
	InFlight   int64         `json:"in_flight"`
	SyncP99    time.Duration `json:"sync_p99_ns"`
	DiskBytes  int64         `json:"disk_bytes"`
	DiskFree   int64         `json:"disk_free_bytes"`
	HeapBytes  uint64        `json:"heap_bytes"`
	Goroutines int           `json:"goroutines"`
	Alerts     int           `json:"alerts"`
}

// Line returns the sample as words of the form key=value.
func (s Sample) Line() string {
	return fmt.Sprintf("time=%s reads_per_second=%.1f writes_per_second=%.1f errors_per_second=%.1f in_flight=%d sync_p99_ms=%.1f "+
		"disk_bytes=%d disk_free_bytes=%d heap_bytes=%d goroutines=%d alerts=%d",
		s.At.Format(time.RFC3339), s.Reads, s.Writes, s.Errors, s.InFlight, float64(s.SyncP99)/1e6,
		s.DiskBytes, s.DiskFree, s.HeapBytes, s.Goroutines, s.Alerts)
}

// History has the samples of one node.
type History struct {
	// Cluster has the load of all nodes, for the console.
	Cluster Cluster

	keep int

	mu      sync.Mutex // protects the rest
	samples []Sample   // the oldest first
	last    struct {   // the counters that the rates are made of
		at                    time.Time
		reads, writes, errors int64
	}
}

// Count adds up what a node has done since it started.
func Count(stats *cache.Stats) (reads, writes, errors int64) {
	for _, op := range stats.Ops {
		errors += op.Errors
		switch op.Op {
		case "get", "multiget", "rangescan", "view":
			reads += op.Count
		case "put", "delete", "multiput", "update":
			writes += op.Count
		}
	}
	return reads, writes, errors
}

// New returns an empty history that keeps samples for so long.
func New(retention time.Duration) *History {
	return &History{keep: max(1, int(min(retention, MaxRetention)/Every))}
}

// Add takes a sample.
func (h *History) Add(now time.Time, stats *cache.Stats, alerts int) Sample {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.last
	next.at = now
	next.reads, next.writes, next.errors = Count(stats)
	passed := now.Sub(h.last.at).Seconds()
	rate := func(now, before int64) float64 {
		if h.last.at.IsZero() || passed <= 0 || now < before {
			return 0
		}
		return float64(now-before) / passed
	}
	s := Sample{
		At: now.UTC().Truncate(time.Second), Reads: rate(next.reads, h.last.reads), Writes: rate(next.writes, h.last.writes),
		Errors: rate(next.errors, h.last.errors), InFlight: stats.InFlight, SyncP99: stats.Storage.SyncP99,
		DiskBytes: stats.Storage.DiskBytes, DiskFree: stats.Storage.DiskFreeBytes,
		HeapBytes: memory.HeapInuse, Goroutines: runtime.NumGoroutine(), Alerts: alerts,
	}
	h.last = next
	h.samples = append(h.samples, s)
	h.samples = h.samples[max(0, len(h.samples)-h.keep):]
	return s
}

// Last returns the latest n samples, the oldest first.
func (h *History) Last(n int) []Sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Sample{}, h.samples[max(0, len(h.samples)-n):]...)
}
