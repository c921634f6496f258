package eviction

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// targetPercent is how much of its bound a rule keeps after an eviction. The headroom keeps scans infrequent.
	targetPercent = 88
	// throttlePercent is the estimated size, as a percentage of the bound, above which writes under the rule wait for the eviction.
	throttlePercent = 112
	// samplesPerBound makes a cutoff accurate to about 1% of the bound.
	samplesPerBound = 1024
	// maxSamples bounds the samples of one shard.
	maxSamples = samplesPerBound + 1
	// urgentAfter is how long a rule may exceed its bound before large victims are evicted even if they are in use.
	urgentAfter = 3 * time.Second
	// reportLifetime is how long the report of another node stays valid.
	reportLifetime = 10 * time.Second
)

// rule is an eviction rule with what this node knows about its keys.
type rule struct {
	base.EvictionRule
	written      []atomic.Int64 // by shard, the bytes put into the local replica
	totalWritten atomic.Int64   // the sum of written
	created      time.Time
	ceiling      atomic.Int64 // the value of applied above which writes wait
	evicted      atomic.Int64 // the number of keys evicted

	mu     sync.Mutex
	shards []usage

	// These belong to the goroutine that scans.
	scanned   time.Time     // when the last measurement ended
	took      time.Duration // how long it took
	notBefore time.Time     // the earliest time for the next scan, after a failure
	warned    time.Time     // when a failure was last logged
	overSince time.Time     // zero while the rule is within its bound
}

// usage is the last measurement of a rule on one shard.
type usage struct {
	bytes   int64
	samples []sample // never modified
	pending int64    // bytes written since the measurement

	local    bool         // measured by this node, which leads the shard
	mark     int64        // if local: rule.written before the scan
	clock    base.Version // if local: the shard's clock before the scan
	received time.Time    // if not local: when the report arrived
}

// sample stands for some bytes that were last used at about one time.
type sample struct {
	rank  uint64
	bytes int64
}

func newRule(r base.EvictionRule, shards int) *rule {
	made := &rule{EvictionRule: r, created: time.Now(), written: make([]atomic.Int64, shards), shards: make([]usage, shards)}
	made.refresh()
	return made
}

// percent returns a percentage of the bound.
func (r *rule) percent(n int64) int64 { return r.MaxBytes * n / 100 }

// refresh returns a copy of the usage of all shards, the total of their measured bytes, and the total of the bytes written since those
// measurements. It also updates the ceiling.
func (r *rule) refresh() (shards []usage, measured, pending int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	applied, now := r.totalWritten.Load(), time.Now()
	var unmeasured int64 // written to a new rule before the first scan or report
	for i := range r.shards {
		u := &r.shards[i]
		if u.local {
			u.pending = r.written[i].Load() - u.mark
		} else if now.Sub(u.received) > reportLifetime {
			*u = usage{}
			if now.Sub(r.created) <= reportLifetime {
				unmeasured += r.written[i].Load()
			}
		}
		measured, pending = measured+u.bytes, pending+u.pending
	}
	r.ceiling.Store(applied + r.percent(throttlePercent) - measured - pending - unmeasured)
	return slices.Clone(r.shards), measured, pending
}

// update changes the usage of a shard.
func (r *rule) update(shard base.ShardID, change func(*usage)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.shards[shard])
}

// plan returns what to evict. It is empty if the rule is within its bound or this node has no victim.
func (r *rule) plan() plan {
	shards, measured, _ := r.refresh()
	if measured <= r.MaxBytes {
		r.overSince = time.Time{}
		return plan{}
	}
	if r.overSince.IsZero() {
		r.overSince = time.Now()
	}
	var all []sample
	for _, u := range shards {
		all = append(all, u.samples...)
	}
	p := planOf(all, r.percent(targetPercent), r.MaxBytes, r.urgent())
	for _, u := range shards {
		if u.local && slices.ContainsFunc(u.samples, p.evicts) {
			return p
		}
	}
	return plan{}
}

func (r *rule) urgent() bool { return !r.overSince.IsZero() && time.Since(r.overSince) >= urgentAfter }

func newestFirst(a, b sample) int { return cmp.Compare(b.rank, a.rank) }

// sampler takes one sample for every step bytes that a scan passes. The bytes of its samples add up to the exact total.
type sampler struct {
	step    int64
	total   int64
	open    sample // collects small candidates until it has step bytes
	samples []sample
}

func (s *sampler) add(rank uint64, bytes int64) {
	s.total += bytes
	if bytes >= s.step { // a plan needs the exact size of a large candidate
		s.samples = append(s.samples, sample{rank, bytes})
	} else {
		s.open = sample{rank, s.open.bytes + bytes}
	}
	if s.open.bytes >= s.step {
		s.samples, s.open = append(s.samples, s.open), sample{}
	}
	if len(s.samples) >= 4*maxSamples {
		s.compact()
	}
}

// compact merges the oldest samples, beyond maxSamples, into one. The newer samples already fill the bound, so any plan evicts these.
func (s *sampler) compact() {
	if len(s.samples) <= maxSamples {
		return
	}
	slices.SortFunc(s.samples, newestFirst)
	for _, old := range s.samples[maxSamples:] {
		s.samples[maxSamples-1].bytes += old.bytes
	}
	s.samples = s.samples[:maxSamples]
}

func (s *sampler) finish() []sample {
	if s.open.bytes > 0 {
		s.samples = append(s.samples, s.open)
	}
	s.compact()
	return slices.Clone(s.samples)
}
