package diskio

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// compactionScheduler has an engine run as many compactions at a time as it allows itself. The engine's own
// scheduler looks for more work ten times a second, also at rest, which wakes the process each time; this one
// does so only while a compaction waits.
type compactionScheduler struct {
	db       pebble.DBForCompaction
	fenced   <-chan struct{} // once it is closed no compaction begins: one that cannot read its files would be repeated without a pause
	backoff  *CompactionBackoff
	hold     *CompactionHold
	granting sync.Mutex // held by grant, which takes locks of the engine
	mu       sync.Mutex // protects what follows; taken with locks of the engine held
	running  int
	refusals int         // of TrySchedule; a compaction waits after each
	settled  int         // after so many refusals none waited any more
	retry    *time.Timer // calls grant
	closed   bool
}

// retryCompaction is how soon a compaction that waits is looked at again: a flush may have made it urgent.
const retryCompaction = 100 * time.Millisecond

// Register implements pebble.CompactionScheduler.
func (s *compactionScheduler) Register(_ int, db pebble.DBForCompaction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.db, s.retry = db, time.AfterFunc(time.Hour, s.grant)
	s.retry.Stop()
}

// Unregister implements pebble.CompactionScheduler. The engine is not called any more when it returns.
func (s *compactionScheduler) Unregister() {
	s.mu.Lock()
	s.closed = true
	s.retry.Stop()
	s.mu.Unlock()
	s.granting.Lock()
	defer s.granting.Unlock()
}

// ended reports whether the engine is closed or fenced. REQUIRES: mu is held.
func (s *compactionScheduler) ended() bool {
	select {
	case <-s.fenced:
		return true
	default:
		return s.closed
	}
}

// mayBegin reports whether one more compaction may run. REQUIRES: mu is held.
func (s *compactionScheduler) mayBegin() bool {
	return s.running < s.db.GetAllowedWithoutPermission() && !s.backoff.Holds() && !s.hold.holds()
}

// TrySchedule implements pebble.CompactionScheduler.
func (s *compactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended() {
		return false, nil
	}
	if s.mayBegin() {
		s.running++
		return true, s
	}
	s.refusals++
	s.retry.Reset(retryCompaction)
	return false, nil
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler.
func (s *compactionScheduler) UpdateGetAllowedWithoutPermission() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusals > s.settled && !s.closed {
		s.retry.Reset(0)
	}
}

// grant has the engine begin compactions that wait, as far as it allows.
func (s *compactionScheduler) grant() {
	s.granting.Lock()
	defer s.granting.Unlock()
	for {
		refusals, ok := s.take()
		if !ok {
			return
		}
		waiting, _ := s.db.GetWaitingCompaction()
		if !waiting || !s.db.Schedule(s) {
			s.giveBack(refusals, waiting)
			return
		}
	}
}

// take counts one more compaction as running if one waits and may run.
func (s *compactionScheduler) take() (refusals int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended() || s.refusals == s.settled {
		return 0, false
	}
	if !s.mayBegin() {
		s.retry.Reset(retryCompaction)
		return 0, false
	}
	s.running++
	return s.refusals, true
}

// giveBack undoes take, which returned refusals. waiting tells whether a compaction still waits.
func (s *compactionScheduler) giveBack(refusals int, waiting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if !waiting {
		s.settled = refusals
	}
	if s.refusals > s.settled && !s.closed {
		s.retry.Reset(retryCompaction)
	}
}

// Done implements pebble.CompactionGrantHandle.
func (s *compactionScheduler) Done() {
	s.mu.Lock()
	s.running--
	s.mu.Unlock()
	s.grant()
}

// Started implements pebble.CompactionGrantHandle.
func (s *compactionScheduler) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (s *compactionScheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (s *compactionScheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
