package diskio

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// slowSync is the duration from which a sync counts as slow. A disk that is merely busy takes tens of milliseconds.
	slowSync = 500 * time.Millisecond
	// hangingSync is the age from which P99 returns the age of a running sync instead of the percentile.
	hangingSync = 2 * time.Second
	// slowPeriod is the length of a measurement period. A sync is remembered for between one and two periods.
	slowPeriod = time.Minute
)

// Syncs measures the latency of a disk's syncs, and the time spent in slow ones. The zero value is ready for use.
type Syncs struct {
	// Log and Data time the syncs of logs and of all other files, since the store was opened.
	Log, Data base.Timer
	// Stalled is the time during which all writes were blocked because flushes or compactions had fallen behind. Slowed is the
	// time during which some writes were briefly delayed for that reason.
	Stalled, Slowed base.BusyTime

	epoch     atomic.Pointer[time.Time]
	running   atomic.Int64 // when a running sync started, encoded by timestamp; 0 if none is running
	writing   atomic.Int64 // the same for a write, which can hang too
	ended     atomic.Int64 // when the latest sync finished, encoded by timestamp
	latencies latencyWindow

	mu           sync.Mutex // protects the fields below; a sync acquires it only if it was slow
	period       time.Time  // when the current period began
	slowCurrent  time.Duration
	slowPrevious time.Duration // time spent in slow syncs in the previous period
}

// Sync is like the function Sync, and also measures the latency. name is the path of the file.
func (s *Syncs) Sync(name string, fn func() error) error {
	start := time.Now()
	first := s.running.CompareAndSwap(0, s.timestamp(start))
	err := Sync(fn)
	if first {
		s.running.Store(0)
	}
	took := time.Since(start)
	s.ended.Store(s.timestamp(start.Add(took)))
	s.latencies.observe(took)
	if strings.HasSuffix(name, ".log") {
		s.Log.Observe(took)
	} else {
		s.Data.Observe(took)
	}
	if took >= slowSync {
		s.observeSlow(took)
	}
	return err
}

// Write calls fn, which writes to a file, and tracks it so that a hanging write is detected.
func (s *Syncs) Write(fn func() (int, error)) (int, error) {
	if s.writing.CompareAndSwap(0, s.timestamp(time.Now())) {
		defer s.writing.Store(0)
	}
	return fn()
}

// timestamp encodes a time as a positive number of nanoseconds since s.epoch, which the first call sets.
func (s *Syncs) timestamp(at time.Time) int64 {
	if s.epoch.Load() == nil {
		s.epoch.CompareAndSwap(nil, new(at))
	}
	return max(int64(at.Sub(*s.epoch.Load())), 0) + 1
}

// BeginStall records that a write starts to wait because flushes or compactions have fallen behind. EndStall must follow.
func (s *Syncs) BeginStall() { s.Stalled.Begin(time.Now()) }

// EndStall records that the stalled write resumes.
func (s *Syncs) EndStall() { s.Stalled.End(time.Now()) }

// SlowDown calls wait, which delays a write so that compactions can keep up, and adds the delay to Slowed.
func (s *Syncs) SlowDown(wait func()) {
	s.Slowed.Begin(time.Now())
	wait()
	s.Slowed.End(time.Now())
}

// P99 returns the 99th percentile of the sync latency over the last one to two minutes, or 0 if there was no sync. While a sync
// hangs, it returns the age of that sync.
func (s *Syncs) P99() time.Duration { return s.percentile(s.latencies.p99) }

// Tail is P99 for comparing with a limit. It is rounded down to a bucket bound, and ignores a few isolated slow syncs.
func (s *Syncs) Tail() time.Duration { return s.percentile(s.latencies.tail) }

func (s *Syncs) percentile(read func() time.Duration) time.Duration {
	if waits := s.pendingFor(); waits >= hangingSync {
		return waits
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate()
	return read()
}

func (s *Syncs) observeSlow(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate()
	s.slowCurrent += took
}

// rotate starts a new period if the current one is over. The caller holds mu.
func (s *Syncs) rotate() {
	switch passed := time.Since(s.period); {
	case passed >= 2*slowPeriod:
		s.slowPrevious, s.slowCurrent, s.period = 0, 0, time.Now()
		s.latencies.rotate()
		s.latencies.rotate()
	case passed >= slowPeriod:
		s.slowPrevious, s.slowCurrent, s.period = s.slowCurrent, 0, time.Now()
		s.latencies.rotate()
	}
}

// Slow returns the total time spent in slow syncs over the last one to two minutes, including a sync that is still running.
func (s *Syncs) Slow() time.Duration {
	s.mu.Lock()
	s.rotate()
	total := s.slowCurrent + s.slowPrevious
	s.mu.Unlock()
	if waits := s.pendingFor(); waits >= slowSync {
		total += waits
	}
	return total
}

// Silent returns how long an operation has been pending without any sync finishing. It stays low if only one file is slow while
// others are being synced.
func (s *Syncs) Silent() time.Duration {
	waits := s.pendingFor()
	if waits == 0 {
		return 0
	}
	return min(waits, time.Since(*s.epoch.Load())-time.Duration(s.ended.Load()))
}

// pendingFor returns how long the tracked sync or write has been running, whichever is longer, or 0 if neither is running.
func (s *Syncs) pendingFor() (longest time.Duration) {
	for _, mark := range []int64{s.running.Load(), s.writing.Load()} {
		if mark != 0 {
			longest = max(longest, time.Since(*s.epoch.Load())-time.Duration(mark))
		}
	}
	return longest
}
