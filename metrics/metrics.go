package metrics

import (
	"cmp"
	"context"
	"log/slog"
	"math/bits"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// maxStripes bounds the number of copies of the counters. Each takes about 14 KiB, and with 16 the cores of one machine rarely
// contend for the same one.
const maxStripes = 16

// Config configures a Set.
type Config struct {
	// Node is the value of the label "node" of every metric.
	Node string
	// SlowOp is the duration from which an operation is recorded and logged as slow. 0 turns that off.
	SlowOp time.Duration
	// Explain returns the time per stage of a write of key that has just finished, after the duration took. It may be nil.
	Explain func(key base.Key, took time.Duration) base.Stages
	// Logger receives the log lines about slow operations and alerts. nil discards them.
	Logger *slog.Logger
	// OnAlert is called when an alert is raised and when it is cleared, one call at a time and in order. It must not block, and may
	// be nil.
	OnAlert func(base.Alert)
	// Clock provides the timestamps of slow operations and alerts. nil means time.Now. Latencies are always measured with the
	// monotonic clock.
	Clock base.Clock
}

// Set holds the counters, hot keys, slow operations and alerts of one cache. All its methods are safe for concurrent use.
type Set struct {
	cfg     Config
	epoch   time.Time // the zero point of Mark
	stripes []stripe  // the length is a power of two
	mask    uint32
	slowN   atomic.Uint64

	hot    hotKeys
	slow   slowLog
	alerts alerts
}

// stripe is one copy of all counters. Operations spread over the stripes at
// random, so that cores seldom write to the same cache line; a reader adds
// the stripes up.
type stripe struct {
	ops [numOps]cell
}

// New returns an empty Set.
func New(cfg Config) *Set {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	n, now := stripeCount(runtime.GOMAXPROCS(0)), time.Now()
	return &Set{
		cfg: cfg, epoch: now, stripes: make([]stripe, n), mask: uint32(n - 1),
		hot:    hotKeys{epoch: now, entries: make(map[base.Key]*hotEntry, hotTracked)},
		slow:   slowLog{logger: cfg.Logger, clock: cfg.Clock, epoch: now},
		alerts: alerts{logger: cfg.Logger, clock: cfg.Clock, notify: cfg.OnAlert, active: map[string]base.Alert{}},
	}
}

// stripeCount returns the smallest power of two that is not below procs, at
// most maxStripes.
func stripeCount(procs int) int {
	return min(1<<bits.Len(uint(max(procs, 1)-1)), maxStripes)
}

// Mark is a reading of the monotonic clock, in nanoseconds since the Set was created.
type Mark int64

// Start returns the current time, to be passed to Done. It reads only the monotonic clock, which costs about half as much as time.Now.
func (s *Set) Start() Mark { return Mark(time.Since(s.epoch)) }

// Done counts an operation that began at start and has just finished with err, and records it if it was slow. key is the key of a
// single-key operation, and otherwise zero. keys is the number of keys that the operation touched.
func (s *Set) Done(op Op, start Mark, key base.Key, keys int, err error) {
	s.DoneContext(context.Background(), op, start, key, keys, err)
}

// DoneContext is like Done, for an operation with a context. If the operation was slow, the logger gets the values of ctx, such as a
// trace ID. ctx may be nil.
func (s *Set) DoneContext(ctx context.Context, op Op, start Mark, key base.Key, keys int, err error) {
	d := time.Since(s.epoch) - time.Duration(start)
	s.Observe(op, d, err)
	if !op.hasOneKey() && err == nil && op < numOps {
		s.stripes[rand.Uint32()&s.mask].ops[op].keys.Add(int64(keys))
	}
	if s.cfg.SlowOp > 0 && d >= s.cfg.SlowOp && !op.isLong() {
		s.recordSlow(ctx, op, d, key, keys, err)
	}
}

// recordSlow records a slow operation. It is a separate function to keep DoneContext, which every call runs, small.
func (s *Set) recordSlow(ctx context.Context, op Op, d time.Duration, key base.Key, keys int, err error) {
	slow := base.SlowOp{Op: op.String(), Key: key, Keys: keys, Duration: d}
	if s.cfg.Explain != nil && op.WritesOne() {
		slow.Stages = s.cfg.Explain(key, d)
	}
	if err != nil {
		slow.Err = err.Error()
	}
	if ctx == nil {
		ctx = context.Background()
	}
	s.keepSlow(context.WithoutCancel(ctx), slow) // ctx has often expired, and a log handler might then drop the record
}

// Observe counts one operation that took d and ended with err.
func (s *Set) Observe(op Op, d time.Duration, err error) {
	if op = op.countedAs(); op >= numOps {
		return
	}
	s.stripes[rand.Uint32()&s.mask].ops[op].observe(max(d, 0), classify(err))
}

// histogram adds up the stripes of op.
func (s *Set) histogram(op Op) histogram {
	var h histogram
	for i := range s.stripes {
		h.add(&s.stripes[i].ops[op])
	}
	return h
}

// Ops returns the counters of every kind of operation since New, in a fixed order. A missing key or a version mismatch is a normal
// result, and is not counted in Errors. P50 and P99 are estimates, accurate to within 25%. Max is exact.
func (s *Set) Ops() []base.OpStats {
	stats := make([]base.OpStats, numOps)
	for op := range numOps {
		h := s.histogram(op)
		stats[op] = base.OpStats{
			Op:     op.String(),
			Count:  int64(h.count),
			Errors: int64(h.errors()),
			P50:    h.quantile(0.50),
			P99:    h.quantile(0.99),
			Max:    h.max,
			Keys:   h.keys,
		}
		if op.hasOneKey() { // one key each, so they need no counter, which saves Get an atomic add
			stats[op].Keys = h.normalResults()
		}
	}
	return stats
}

// Calls returns how many operations were counted since New.
func (s *Set) Calls() (n uint64) {
	for i := range s.stripes {
		for op := range s.stripes[i].ops {
			for o := range s.stripes[i].ops[op].outcomes {
				n += s.stripes[i].ops[op].outcomes[o].Load()
			}
		}
	}
	return n
}

// TouchKey records, for the hot keys, that an operation has read or written a value of the given size under key. Most calls are not
// sampled under load, and only draw a random number.
func (s *Set) TouchKey(key base.Key, use Use, bytes int) { s.hot.touch(base.Redact(key), use, bytes) }

// Hot returns up to k of the most accessed keys of the last minutes, hottest first. The counts are estimates, and the weight of an
// access halves every 30 seconds.
func (s *Set) Hot(k int) []base.HotKey { return s.hot.top(k) }

// Slow records op as a slow operation, and logs it unless too many lines were logged in this second. A zero At is replaced by the
// current time.
func (s *Set) Slow(op base.SlowOp) { s.keepSlow(context.Background(), op) }

func (s *Set) keepSlow(ctx context.Context, op base.SlowOp) {
	s.slowN.Add(1)
	s.slow.record(ctx, op)
}

// SlowOps returns up to k slow operations, the latest first.
func (s *Set) SlowOps(k int) []base.SlowOp { return s.slow.latest(k) }

// Raise activates the alert called name, with a message that says what is wrong and what to do. If the alert is already active, only
// its message is updated. Names become label values, so they must come from a small set.
func (s *Set) Raise(name, message string) { s.alerts.raise(name, message) }

// Clear resolves the alert called name, if it is active.
func (s *Set) Clear(name string) { s.alerts.clear(name) }

// Alerts returns the active alerts, the oldest first.
func (s *Set) Alerts() []base.Alert { return s.alerts.list() }
