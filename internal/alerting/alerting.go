package alerting

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
)

// The names of the alerts. Some have what they are about behind a colon.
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
	// fewOps is how many operations are needed for a meaningful error rate or percentile. If there
	// are fewer, those of a minute are used.
	fewOps = 200
	// lookEvery is how often operations are evaluated if there are enough.
	lookEvery = 10 * time.Second
	// hotRate is how many operations a second one key takes at least that is worth an alert: one
	// node serves all of them.
	hotRate = 500
	// countsPerRate is how large the count of a key is for each operation a second, since counts
	// halve every 30 s.
	countsPerRate = 30 / math.Ln2
	// leaderless is how long a shard may have no leader: an election takes less than a second.
	leaderless = 10 * time.Second
	// A few elections are no fault. More than moves, plus movesPerShard for each shard, within movesWithin minutes are.
	movesWithin, movesPerShard, moves = 10, 2, 20
	// The alert is raised if the disk will be full within forecast, and that is so for fillingFor. The
	// rate is that of the last hour, once half of that is known.
	forecast, fillingFor, known = 4 * time.Hour, 15 * time.Minute, 30 * time.Minute
	// quick is the latency below which nothing is unusual.
	quick = 10 * time.Millisecond
	// laggingFor is how long a copy may be behind.
	laggingFor = 2 * time.Minute
	// busy is from how many operations a second on a rate can be unusual.
	busy = 10
)

// Sample is what is known at one look.
type Sample struct {
	SlowSyncs     time.Duration // that slow syncs took in the last minute or two
	SyncTail      time.Duration // of the same time; see diskio.Syncs.Tail
	Stalled       time.Duration // in which all writes waited for flushes or compactions, since the start
	Held          time.Duration // the same with the time in which writes were slowed down
	Shards        int
	Leaderless    int    // shards with a replica here that knows no leader
	LeaderChanges uint64 // without planned transfers
	Left          int64  // bytes of the disk above its reserve; 0 if it was not measured
	// Lags is by how many log entries the copies of each node are behind at most. One node of a
	// cluster knows them, the others have none.
	Lags map[string]uint64
	// Applied is the time for which the busiest log has applied writes, since the start.
	Applied time.Duration
	// MoreGroups returns a number of raft groups that would share the work of the present ones, 0 if none would; nil: the
	// node has no peers.
	MoreGroups func() int
	Copies     Copies
}

// Watch compares a node with its limits. Look must not be called concurrently.
type Watch struct {
	options base.AlertOptions
	set     *metrics.Set
	reader  *metrics.Reader
	last    time.Time // when operations were last looked at

	limits  map[string]*threshold
	usual   map[string]*baseline
	seen    map[string]time.Time // when there last was an operation of each kind
	leaders history
	room    history
	stalls  history
	applied share
	held    share
	copying copying
}

// New returns a Watch of a node.
func New(options base.AlertOptions, set *metrics.Set, now time.Time) *Watch {
	return &Watch{
		options: options.WithDefaults(), set: set, reader: set.NewReader(), last: now,
		limits: map[string]*threshold{}, usual: map[string]*baseline{}, seen: map[string]time.Time{},
		leaders: history{keep: movesWithin}, room: history{keep: 60}, stalls: history{keep: 2},
	}
}

// check compares a value with a limit that it has to exceed for a while.
func (w *Watch) check(now time.Time, name string, value, limit float64, lasts time.Duration, message func() string) {
	t := w.limits[name]
	if t == nil {
		t = &threshold{}
		w.limits[name] = t
	}
	t.limit, t.lasts = limit, lasts
	was := t.active
	switch active := t.look(now, value); {
	case active && (!was || value > limit): // near its end the message stays that of the worst
		w.set.Raise(name, message())
	case was && !active:
		w.set.Clear(name)
	}
}

// Look compares what is now with the limits.
func (w *Watch) Look(now time.Time, s Sample) {
	w.check(now, NoLeader, float64(s.Leaderless), 0.5, leaderless, func() string {
		return fmt.Sprintf("%d of %d shards have no leader known to this node and serve only stale reads", s.Leaderless, s.Shards)
	})
	w.syncs(now, &s)
	w.leaders.add(now, float64(s.LeaderChanges))
	changes, _ := w.leaders.change(float64(s.LeaderChanges))
	w.check(now, LeadersMove, changes, float64(moves+movesPerShard*s.Shards), 0, func() string {
		return fmt.Sprintf("shard leaders changed %.0f times in %d minutes; check the network and look for saturated disks or CPUs", changes, movesWithin)
	})
	w.disk(now, &s)
	w.lags(now, &s)
	w.applying(now, &s)
	w.copies(now, s.Copies)
	if passed := now.Sub(w.last); passed >= lookEvery {
		least := uint64(fewOps)
		if passed >= time.Minute {
			least = 0
		}
		if recent := w.reader.Next(least); recent != nil {
			w.operations(now, passed, recent)
			w.last = now
		}
	}
}

// stuck is how long slow syncs or stalls may have taken in the last minute without an alert, however many
// syncs were fast.
const stuck = 5 * time.Second

// heldLimit is the share of the time for which writes may be slowed down: they are for a while when much is loaded.
const heldLimit = 0.5

func (w *Watch) syncs(now time.Time, s *Sample) {
	w.stalls.add(now, s.Stalled.Seconds())
	stalled, _ := w.stalls.change(s.Stalled.Seconds())
	waited, since := s.SlowSyncs, ""
	if stalls := time.Duration(stalled * float64(time.Second)); stalls > waited { // no sum: slow syncs make writes stall
		waited, since = stalls, " because flushes and compactions are falling behind"
	}
	held := w.held.look(now, s.Held, w.options.For/clearSooner)
	over, lasts := s.SyncTail.Seconds()/w.options.SlowSyncs.Seconds(), w.options.For
	if w.options.SlowSyncs < math.MaxInt64 {
		over = max(over, held/heldLimit)
	}
	if waited >= stuck && w.options.SlowSyncs < math.MaxInt64 {
		over, lasts = 2, 0
	}
	w.check(now, SlowDisk, over, 1, lasts, func() string {
		if waited >= stuck {
			return fmt.Sprintf("the disk is slow: writes were blocked for %v in the last two minutes%s; check the disk and other processes that use it", waited.Round(time.Second), since)
		}
		if held > heldLimit {
			return fmt.Sprintf("the disk is slow: writes are throttled %.0f%% of the time because compactions are falling behind; check the disk and other processes that use it", 100*held)
		}
		return fmt.Sprintf("the disk is slow: p99 fsync latency is above %v; check the disk and other processes that use it", s.SyncTail.Round(time.Millisecond))
	})
}

// disk compares the time until the disk is full with the forecast.
func (w *Watch) disk(now time.Time, s *Sample) {
	if s.Left <= 0 || s.Left == math.MaxInt64 {
		return
	}
	w.room.add(now, float64(s.Left))
	gained, in := w.room.change(float64(s.Left))
	nearer := 0.0 // above 1 it is full before the time of the forecast is over
	if gained < 0 && in >= known {
		nearer = forecast.Seconds() / (float64(s.Left) / -gained * in.Seconds())
	}
	w.check(now, DiskFilling, nearer, 1, fillingFor, func() string {
		return fmt.Sprintf("the disk will be full in %v at the last hour's growth rate; free disk space or add a node",
			time.Duration(float64(forecast)/nearer).Round(10*time.Minute))
	})
}

// lags checks how far the replicas of each node are behind. Alerts about nodes that this node no longer
// measures end.
func (w *Watch) lags(now time.Time, s *Sample) {
	for node, lag := range s.Lags {
		w.check(now, ReplicaBehind+node, float64(lag), float64(w.options.ReplicaLag), min(w.options.For, laggingFor), func() string {
			return fmt.Sprintf("a replica on %s is %d log entries behind, which reduces fault tolerance; check that node's disk, CPU and network", node, lag)
		})
	}
	for name, t := range w.limits {
		node, lags := strings.CutPrefix(name, ReplicaBehind)
		if _, known := s.Lags[node]; lags && !known {
			if t.active {
				w.set.Clear(name)
			}
			delete(w.limits, name)
		}
	}
}

// operations looks at what the operations of the last moments came to.
func (w *Watch) operations(now time.Time, passed time.Duration, recent []metrics.Recent) {
	var all, failed uint64
	var reads, writes float64
	for _, r := range recent {
		all, failed = all+r.Count, failed+r.Failed
		switch r.Op {
		case "get", "multiget":
			w.latency(now, ReadsSlow, r, w.options.SlowReads)
			reads += float64(r.Count) / passed.Seconds()
		case "put", "delete", "multiput":
			w.latency(now, WritesSlow, r, w.options.SlowWrites)
			writes += float64(r.Count) / passed.Seconds()
		}
	}
	share := float64(failed) / float64(max(all, 1))
	w.check(now, Errors, share, w.options.ErrorShare, w.options.For, func() string {
		return fmt.Sprintf("%.1f%% of operations fail with server-side errors; see the outcome label of cache_operations_total", 100*share)
	})
	w.rate(now, "reads", reads)
	w.rate(now, "writes", writes)
	w.hotKey(now)
}

func (w *Watch) latency(now time.Time, kind string, r metrics.Recent, limit time.Duration) {
	if r.Count > 0 {
		w.seen[r.Op] = now
	}
	if r.Count > 0 || now.Sub(w.seen[r.Op]) >= w.options.For { // a pause between rare operations is no fast one
		w.check(now, kind+r.Op, r.P99Floor.Seconds(), limit.Seconds(), w.options.For, func() string {
			return fmt.Sprintf("p99 latency of %s is %v; see the slow operation log and cache_write_stage_seconds for a breakdown", r.Op, r.P99.Round(time.Millisecond))
		})
	}
	if r.Op != "get" && r.Op != "put" {
		return
	}
	var times, off float64 // few operations are not unusual, so the alert ends with the load
	if r.Count >= fewOps {
		times, off = w.compare(now, UnusualLatency+r.Op, r.P99.Seconds(), w.options.UnusualLatency)
	}
	if times < 1 || r.P99 < quick {
		off = 0
	}
	w.check(now, UnusualLatency+r.Op, off, 1, w.options.For, func() string {
		return fmt.Sprintf("p99 latency of %s is %v, %.0f times the baseline of the last few hours", r.Op, r.P99.Round(time.Millisecond), times)
	})
}

func (w *Watch) rate(now time.Time, what string, rate float64) {
	times, off := w.compare(now, UnusualRate+what, max(rate, 1), w.options.UnusualRate)
	if rate < busy && times > 1 {
		off = 0
	}
	w.check(now, UnusualRate+what, off, 1, w.options.For, func() string {
		return fmt.Sprintf("%.0f %s per second, %.2g times the baseline of the last few hours", rate, what, times)
	})
}

// compare compares a value with what is usual, if a factor is set.
func (w *Watch) compare(now time.Time, name string, value, factor float64) (times, off float64) {
	if math.IsInf(factor, 1) || value <= 0 {
		return 1, 0
	}
	b := w.usual[name]
	if b == nil {
		b = &baseline{}
		w.usual[name] = b
	}
	return b.look(now, value, factor)
}

// hotKey checks which part of all operations one key takes. It does not name the key, which may
// be personal data, as alerts go to logs and receivers.
func (w *Watch) hotKey(now time.Time) {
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
