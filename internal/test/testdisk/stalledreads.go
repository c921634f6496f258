package testdisk

import (
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// StalledReads is a fault for Faulty: from Stall to Resume, reads of the tables of one
// engine wait.
type StalledReads struct {
	Dir string // of the engine

	mu      sync.Mutex    // protects what follows
	resumed chan struct{} // closed by Resume; nil: reads do not wait
	step    chan struct{}
	waiting int
}

// Stall makes reads wait from now on.
func (s *StalledReads) Stall() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumed, s.step = make(chan struct{}), make(chan struct{})
}

// Resume ends the stall.
func (s *StalledReads) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.resumed)
	s.resumed = nil
}

// Step lets one of the waiting reads through. There must be one.
func (s *StalledReads) Step() { s.step <- struct{}{} }

// Waiting returns how many reads wait.
func (s *StalledReads) Waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting
}

// MaybeError implements errorfs.Injector.
func (s *StalledReads) MaybeError(op errorfs.Op) error {
	if op.Kind != errorfs.OpFileReadAt || !strings.HasPrefix(op.Path, s.Dir) || !strings.HasSuffix(op.Path, ".sst") {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resumed == nil {
		return nil
	}
	resumed, step := s.resumed, s.step
	s.waiting++
	s.mu.Unlock()
	select {
	case <-resumed:
	case <-step:
	}
	s.mu.Lock()
	s.waiting--
	return nil
}

// String implements errorfs.Injector.
func (s *StalledReads) String() string { return "stalled reads of " + s.Dir }
