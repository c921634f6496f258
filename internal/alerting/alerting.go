package alerting

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// The names of the alerts. Those that end with a colon are followed by a subject, such as an operation or a node.
const (
	Errors         = "errors"
	ReadsSlow      = "reads_slow:"
	WritesSlow     = "writes_slow:"
	SlowDisk       = "slow_disk"
	DiskHangs      = "disk_hangs"
	HotKey         = "hot_key"
	UnusualLatency = "unusual_latency:"
	UnusualRate    = "unusual_rate:"
	NoLeader       = "no_leader"
	LeadersMove    = "leaders_move"
	DiskFilling    = "disk_filling"
	ReplicaBehind  = "replica_behind:"
	ApplyBusy      = "apply_busy"
	CopiesSlow     = "copies_slow"
)

const (
	// minOps is how many operations are needed for a meaningful error rate or percentile. If there
	// are fewer, those of a minute are used.
	minOps = 200
	// evaluationInterval is how often the statistics of operations are evaluated, provided that there were at least minOps.
	evaluationInterval = 10 * time.Second
	// hotRate is the number of operations per second that one key must receive to be worth an alert. A single node serves all of them.
	hotRate = 500
	// countsPerRate converts the count of a hot key to operations per second. Counts halve every 30 s, so a steady rate of one per
	// second settles at this count.
	countsPerRate = 30 / math.Ln2
	// maxLeaderlessTime is how long a shard may have no leader without an alert. An election takes less than a second.
	maxLeaderlessTime = 10 * time.Second
	// A few elections are normal. The alert is raised for more than maxLeaderChanges, plus leaderChangesPerShard for each shard,
	// within leaderChangeMinutes minutes.
	leaderChangeMinutes, leaderChangesPerShard, maxLeaderChanges = 10, 2, 20
	// The alert DiskFilling is raised if the disk is expected to be full within forecastPeriod, and that expectation has held for
	// fillingFor. The growth rate is measured over the last hour, and counts only once the measurements span minGrowthHistory.
	forecastPeriod, fillingFor, minGrowthHistory = 4 * time.Hour, 15 * time.Minute, 30 * time.Minute
	// minUnusualLatency is the latency below which no alert about unusual latency is raised.
	minUnusualLatency = 10 * time.Millisecond
	// maxLagTime is the longest time for which a replica may be behind without an alert.
	maxLagTime = 2 * time.Minute
	// minUnusualRate is the number of operations per second below which an increased rate does not count as unusual.
	minUnusualRate = 10
)

// Sample holds the measurements of a node for one call of Watch.Evaluate.
type Sample struct {
	SlowSyncs     time.Duration // time spent in slow fsyncs, in the last minute or two
	SyncTail      time.Duration // the fsync latency in the same period; see diskio.Syncs.Tail
	Stalled       time.Duration // total time for which all writes were stopped by flushes or compactions
	Held          time.Duration // total time for which writes were stopped or slowed down by them
	Shards        int
	Leaderless    int    // the number of local replicas that know no leader
	LeaderChanges uint64 // total, without planned transfers
	FreeBytes     int64  // free bytes on the disk beyond its reserve; 0 if not measured
	// Lags holds, by node, how many log entries its furthest behind replica lacks. Only one node of a cluster measures it, and it is
	// empty on the others.
	Lags map[string]uint64
	// Applied is the total time that the busiest apply loop has spent applying writes.
	Applied time.Duration
	// MoreGroups returns a number of Raft groups that would spread the work of the current ones, or 0 if more groups would not help.
	// It is nil on a standalone node.
	MoreGroups func() int
	Copies     Copies
}

// Watch monitors a node, and raises and clears its alerts. Evaluate must not be called concurrently.
type Watch struct {
	options base.AlertOptions
	set     *metrics.Set
	reader  *metrics.Reader
	last    time.Time // when the statistics of operations were last evaluated

	thresholds map[string]*threshold
	baselines  map[string]*baseline
	seen       map[string]time.Time // when each kind of operation last occurred
	leaders    history              // the count of leader changes
	freeSpace  history
	stalls     history   // Sample.Stalled, in seconds
	applied    busyShare // the fraction of the time in which the apply loop is busy
	held       busyShare // the fraction of the time in which writes are throttled
	transfers  transferProgress
}

// New returns a Watch that reads the counters of set, and raises its alerts there.
func New(options base.AlertOptions, set *metrics.Set, now time.Time) *Watch {
	return &Watch{
		options: options.WithDefaults(), set: set, reader: set.NewReader(), last: now,
		thresholds: map[string]*threshold{}, baselines: map[string]*baseline{}, seen: map[string]time.Time{},
		leaders: history{keep: leaderChangeMinutes}, freeSpace: history{keep: 60}, stalls: history{keep: 2},
	}
}

// check raises the alert name once value has exceeded limit for the duration lasts, and clears it as threshold describes.
func (w *Watch) check(now time.Time, name string, value, limit float64, lasts time.Duration, message func() string) {
	t := w.thresholds[name]
	if t == nil {
		t = &threshold{}
		w.thresholds[name] = t
	}
	t.limit, t.lasts = limit, lasts
	was := t.active
	switch active := t.observe(now, value); {
	case active && (!was || value > limit): // keep the last message while the value is below the limit but the alert has not cleared
		w.set.Raise(name, message())
	case was && !active:
		w.set.Clear(name)
	}
}

// Evaluate evaluates the latest measurements, and raises or clears alerts.
func (w *Watch) Evaluate(now time.Time, s Sample) {
	w.check(now, NoLeader, float64(s.Leaderless), 0.5, maxLeaderlessTime, func() string {
		return fmt.Sprintf("%d of %d shards have no leader known to this node and serve only stale reads", s.Leaderless, s.Shards)
	})
	w.checkSyncs(now, &s)
	w.leaders.add(now, float64(s.LeaderChanges))
	changes, _ := w.leaders.change(float64(s.LeaderChanges))
	w.check(now, LeadersMove, changes, float64(maxLeaderChanges+leaderChangesPerShard*s.Shards), 0, func() string {
		return fmt.Sprintf("shard leaders changed %.0f times in %d minutes; check the network and look for saturated disks or CPUs", changes, leaderChangeMinutes)
	})
	w.checkDisk(now, &s)
	w.checkLags(now, &s)
	w.checkApplyLoop(now, &s)
	w.checkTransfers(now, s.Copies)
	if passed := now.Sub(w.last); passed >= evaluationInterval {
		least := uint64(minOps)
		if passed >= time.Minute {
			least = 0
		}
		if recent := w.reader.Next(least); recent != nil {
			w.checkOperations(now, passed, recent)
			w.last = now
		}
	}
}

// maxBlockedTime is the total time in slow fsyncs or write stalls, within the last minute or two, that raises the alert SlowDisk at
// once, no matter how many other fsyncs were fast.
const maxBlockedTime = 5 * time.Second

// maxThrottledShare is the fraction of the time for which writes may be throttled without an alert. Some throttling is normal
// during a bulk load.
const maxThrottledShare = 0.5

func (w *Watch) checkSyncs(now time.Time, s *Sample) {
	w.stalls.add(now, s.Stalled.Seconds())
	stalled, _ := w.stalls.change(s.Stalled.Seconds())
	waited, since := s.SlowSyncs, ""
	if stalls := time.Duration(stalled * float64(time.Second)); stalls > waited { // not the sum, because slow fsyncs cause stalls
		waited, since = stalls, " because flushes and compactions are falling behind"
	}
	held := w.held.observe(now, s.Held, w.options.For/clearSpeedup)
	over, lasts := s.SyncTail.Seconds()/w.options.SlowSyncs.Seconds(), w.options.For
	if w.options.SlowSyncs < math.MaxInt64 {
		over = max(over, held/maxThrottledShare)
	}
	if waited >= maxBlockedTime && w.options.SlowSyncs < math.MaxInt64 {
		over, lasts = 2, 0
	}
	w.check(now, SlowDisk, over, 1, lasts, func() string {
		if waited >= maxBlockedTime {
			return fmt.Sprintf("the disk is slow: writes were blocked for %v in the last two minutes%s; check the disk and other processes that use it", waited.Round(time.Second), since)
		}
		if held > maxThrottledShare {
			return fmt.Sprintf("the disk is slow: writes are throttled %.0f%% of the time because compactions are falling behind; check the disk and other processes that use it", 100*held)
		}
		return fmt.Sprintf("the disk is slow: p99 fsync latency is above %v; check the disk and other processes that use it", s.SyncTail.Round(time.Millisecond))
	})
}

// checkDisk raises DiskFilling if the disk will soon be full at its current growth rate.
func (w *Watch) checkDisk(now time.Time, s *Sample) {
	if s.FreeBytes <= 0 || s.FreeBytes == math.MaxInt64 {
		return
	}
	w.freeSpace.add(now, float64(s.FreeBytes))
	gained, in := w.freeSpace.change(float64(s.FreeBytes))
	urgency := 0.0 // the forecast period divided by the time until the disk is full
	if gained < 0 && in >= minGrowthHistory {
		urgency = forecastPeriod.Seconds() / (float64(s.FreeBytes) / -gained * in.Seconds())
	}
	w.check(now, DiskFilling, urgency, 1, fillingFor, func() string {
		return fmt.Sprintf("the disk will be full in %v at the last hour's growth rate; free disk space or add a node",
			time.Duration(float64(forecastPeriod)/urgency).Round(10*time.Minute))
	})
}

// checkLags checks how far the replicas of each node are behind. It clears the alerts about nodes that are missing from the sample.
func (w *Watch) checkLags(now time.Time, s *Sample) {
	for node, lag := range s.Lags {
		w.check(now, ReplicaBehind+node, float64(lag), float64(w.options.ReplicaLag), min(w.options.For, maxLagTime), func() string {
			return fmt.Sprintf("a replica on %s is %d log entries behind, which reduces fault tolerance; check that node's disk, CPU and network", node, lag)
		})
	}
	for name, t := range w.thresholds {
		node, lags := strings.CutPrefix(name, ReplicaBehind)
		if _, known := s.Lags[node]; lags && !known {
			if t.active {
				w.set.Clear(name)
			}
			delete(w.thresholds, name)
		}
	}
}

// checkOperations checks the error rate, latencies and rates of the operations in the period passed.
func (w *Watch) checkOperations(now time.Time, passed time.Duration, recent []metrics.Recent) {
	var all, failed uint64
	var reads, writes float64
	for _, r := range recent {
		all, failed = all+r.Count, failed+r.Failed
		switch r.Op {
		case "get", "multiget":
			w.checkLatency(now, ReadsSlow, r, w.options.SlowReads)
			reads += float64(r.Count) / passed.Seconds()
		case "put", "delete", "multiput":
			w.checkLatency(now, WritesSlow, r, w.options.SlowWrites)
			writes += float64(r.Count) / passed.Seconds()
		}
	}
	share := float64(failed) / float64(max(all, 1))
	w.check(now, Errors, share, w.options.ErrorShare, w.options.For, func() string {
		return fmt.Sprintf("%.1f%% of operations fail with server-side errors; see the outcome label of cache_operations_total", 100*share)
	})
	w.checkRate(now, "reads", reads)
	w.checkRate(now, "writes", writes)
	w.checkHotKey(now)
}

func (w *Watch) checkLatency(now time.Time, kind string, r metrics.Recent, limit time.Duration) {
	if r.Count > 0 {
		w.seen[r.Op] = now
	}
	if r.Count > 0 || now.Sub(w.seen[r.Op]) >= w.options.For { // a pause between rare operations must not clear the alert
		w.check(now, kind+r.Op, r.P99Floor.Seconds(), limit.Seconds(), w.options.For, func() string {
			return fmt.Sprintf("p99 latency of %s is %v; see the slow operation log and cache_write_stage_seconds for a breakdown", r.Op, r.P99.Round(time.Millisecond))
		})
	}
	if r.Op != "get" && r.Op != "put" {
		return
	}
	var times, off float64 // zero if there were too few operations, so the alert clears when the load stops
	if r.Count >= minOps {
		times, off = w.compare(now, UnusualLatency+r.Op, r.P99.Seconds(), w.options.UnusualLatency)
	}
	if times < 1 || r.P99 < minUnusualLatency {
		off = 0
	}
	w.check(now, UnusualLatency+r.Op, off, 1, w.options.For, func() string {
		return fmt.Sprintf("p99 latency of %s is %v, %.0f times the baseline of the last few hours", r.Op, r.P99.Round(time.Millisecond), times)
	})
}

func (w *Watch) checkRate(now time.Time, what string, rate float64) {
	times, off := w.compare(now, UnusualRate+what, max(rate, 1), w.options.UnusualRate)
	if rate < minUnusualRate && times > 1 {
		off = 0
	}
	w.check(now, UnusualRate+what, off, 1, w.options.For, func() string {
		return fmt.Sprintf("%.0f %s per second, %.2g times the baseline of the last few hours", rate, what, times)
	})
}

// compare adds a value to the baseline called name, and returns the results of baseline.observe. An infinite factor turns the check
// off.
func (w *Watch) compare(now time.Time, name string, value, factor float64) (times, off float64) {
	if math.IsInf(factor, 1) || value <= 0 {
		return 1, 0
	}
	b := w.baselines[name]
	if b == nil {
		b = &baseline{}
		w.baselines[name] = b
	}
	return b.observe(now, value, factor)
}

// checkHotKey checks what fraction of all operations the hottest key receives. The message omits the key, because keys may be personal
// data and alerts are sent to logs and webhooks.
func (w *Watch) checkHotKey(now time.Time) {
	share, total := 0.0, uint64(0)
	keys := w.set.Hot(math.MaxInt)
	for _, k := range keys {
		total += k.Count
	}
	if len(keys) > 0 {
		if sure := float64(keys[0].Count - keys[0].Error); sure/countsPerRate >= hotRate {
			share = sure / float64(total)
		}
	}
	w.check(now, HotKey, share, w.options.HotKeyShare, w.options.For, func() string {
		return fmt.Sprintf("one key receives %.0f%% of this node's operations; see the list of hot keys (cachectl hot)", 100*share)
	})
}
