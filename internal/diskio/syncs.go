package diskio

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// slowSync is after how long a sync counts as slow: a disk that is busy takes some tens of
	// milliseconds.
	slowSync = 500 * time.Millisecond
	// hangingSync is the age from which a running sync counts as the P99.
	hangingSync = 2 * time.Second
	// slowPeriod is for how long a slow sync is remembered at least.
	slowPeriod = time.Minute
)

// Syncs knows how long syncs take, and how much time those have taken that were slow. The zero
// Syncs is ready for use.
type Syncs struct {
	// Log and Data have the syncs of logs and of all other files since the start.
	Log, Data base.Timer
	// Stalled is the time in which all writes waited for flushes or compactions that lag behind, Slowed that in which some did
	// for a moment.
	Stalled, Slowed base.BusyTime

	epoch   atomic.Pointer[time.Time]
	running atomic.Int64 // since when one runs, after the epoch; 0 if none does
	took    latencyWindow

	mu     sync.Mutex // protects the fields below; only slow syncs take it
	period time.Time  // when the present period began
	now    time.Duration
	before time.Duration // in the period before
}

// Sync runs one of the ways to sync a file; see the function Sync.
func (s *Syncs) Sync(name string, fn func() error) error {
	start := time.Now()
	s.epoch.CompareAndSwap(nil, &start)
	mark := int64(start.Sub(*s.epoch.Load())) + 1
	first := s.running.CompareAndSwap(0, mark)
	err := Sync(fn)
	if first {
		s.running.Store(0)
	}
	took := time.Since(start)
	s.took.observe(took)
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

// BeginStall notes that a write begins to wait for flushes or compactions that lag behind. EndStall follows.
func (s *Syncs) BeginStall() { s.Stalled.Begin(time.Now()) }

// EndStall notes that the write goes on.
func (s *Syncs) EndStall() { s.Stalled.End(time.Now()) }

// SlowDown waits with a write that is slowed down, so that compactions keep up.
func (s *Syncs) SlowDown(wait func()) {
	s.Slowed.Begin(time.Now())
	wait()
	s.Slowed.End(time.Now())
}

// P99 returns how long 99 of 100 syncs took at most, in the last minute or two; 0 if there was none. While a sync
// hangs, it is the age of that sync.
func (s *Syncs) P99() time.Duration {
	if waits := s.waits(); waits >= hangingSync {
		return waits
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate()
	return s.took.p99()
}

func (s *Syncs) observeSlow(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rotate()
	s.now += took
}

// rotate begins another period if it is time. The caller holds mu.
func (s *Syncs) rotate() {
	switch passed := time.Since(s.period); {
	case passed >= 2*slowPeriod:
		s.before, s.now, s.period = 0, 0, time.Now()
		s.took.rotate()
		s.took.rotate()
	case passed >= slowPeriod:
		s.before, s.now, s.period = s.now, 0, time.Now()
		s.took.rotate()
	}
}

// Slow returns how long slow syncs have taken in the last minute or two, one that still runs
// among them.
func (s *Syncs) Slow() time.Duration {
	s.mu.Lock()
	s.rotate()
	total := s.now + s.before
	s.mu.Unlock()
	if waits := s.waits(); waits >= slowSync {
		total += waits
	}
	return total
}

// waits returns for how long a sync has been running; 0 if none is.
func (s *Syncs) waits() time.Duration {
	mark := s.running.Load()
	if mark == 0 {
		return 0
	}
	return time.Since(*s.epoch.Load()) - time.Duration(mark)
}
