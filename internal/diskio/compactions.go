package diskio

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// compactionScheduler lets an engine run as many concurrent compactions as the engine's own limit allows. It replaces Pebble's
// default scheduler, which polls for work ten times a second and so keeps waking an idle process. This scheduler polls only while
// a compaction is waiting.
type compactionScheduler struct {
	db       pebble.DBForCompaction
	fenced   <-chan struct{} // once closed, no compaction starts: the engine would retry one with unreadable files in a busy loop
	backoff  *CompactionBackoff
	hold     *CompactionHold
	granting sync.Mutex // held by grant, which acquires locks of the engine
	mu       sync.Mutex // protects the fields below; acquired while the engine holds its own locks
	running  int
	refusals int         // how often TrySchedule has refused; each refusal leaves a compaction waiting
	settled  int         // the value of refusals when the engine last had no waiting compaction
	retry    *time.Timer // calls grant
	closed   bool
}

// retryCompaction is how often a waiting compaction is reconsidered. A flush may have made it urgent in the meantime.
const retryCompaction = 100 * time.Millisecond

// Register implements pebble.CompactionScheduler.
func (s *compactionScheduler) Register(_ int, db pebble.DBForCompaction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.db, s.retry = db, time.AfterFunc(time.Hour, s.grant)
	s.retry.Stop()
}

// Unregister implements pebble.CompactionScheduler. After it returns, the scheduler makes no more calls to the engine.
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
	return s.running < s.db.GetAllowedWithoutPermission() && !s.backoff.Paused() && !s.hold.holds()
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

// grant starts waiting compactions, up to the engine's limit.
func (s *compactionScheduler) grant() {
	s.granting.Lock()
	defer s.granting.Unlock()
	for {
		refusals, ok := s.reserveSlot()
		if !ok {
			return
		}
		waiting, _ := s.db.GetWaitingCompaction()
		if !waiting || !s.db.Schedule(s) {
			s.releaseSlot(refusals, waiting)
			return
		}
	}
}

// reserveSlot reserves a slot in running if a compaction may be waiting and may start. It returns the current count of refusals.
func (s *compactionScheduler) reserveSlot() (refusals int, ok bool) {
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

// releaseSlot releases a slot. refusals is the result of reserveSlot, and waiting is whether a compaction still waits.
func (s *compactionScheduler) releaseSlot(refusals int, waiting bool) {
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
