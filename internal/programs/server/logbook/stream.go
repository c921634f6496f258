package logbook

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxWaiting is how many lines may wait for a reader that stands still.
	maxWaiting = 4096
	// lastLinesTimeout is how long the end of a log waits for its reader.
	lastLinesTimeout = time.Second
)

// stream writes lines to a pipe, a terminal or a file, which may stand still. Then further lines wait, up to a limit, and
// those beyond it are dropped and counted: raft and the calls of clients write to the log too, and must not stand still.
type stream struct {
	w      io.Writer
	format Options
	lines  chan []byte   // mu is held while lines are sent
	ended  chan struct{} // closed once the lines before close are written

	mu      sync.Mutex // protects what follows
	closed  bool
	dropped int // since the last notice; no line waits behind those that were dropped
}

func newStream(w io.Writer, o Options) *stream {
	s := &stream{w: w, format: o, ended: make(chan struct{}), lines: make(chan []byte, maxWaiting)}
	go s.run()
	return s
}

func (s *stream) run() {
	defer close(s.ended)
	for line := range s.lines {
		_, _ = s.w.Write(line)
		if len(s.lines) > 0 {
			continue
		}
		s.mu.Lock()
		dropped := s.dropped
		s.dropped = 0
		s.mu.Unlock()
		if dropped > 0 {
			slog.New(newHandler(s.w, s.format)).Error("dropped log lines because the output was blocked", "lines", dropped)
		}
	}
}

// Write implements io.Writer. After close it writes at once, or, if the reader has not taken all lines, nothing.
func (s *stream) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		select {
		case <-s.ended:
			return s.w.Write(line)
		default:
		}
	case s.dropped > 0 || len(s.lines) == cap(s.lines):
		s.dropped++
	default:
		s.lines <- bytes.Clone(line)
	}
	return len(line), nil
}

// close waits a moment until the reader has taken all lines, and reports whether it has.
func (s *stream) close() bool {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.lines)
	}
	s.mu.Unlock()
	select {
	case <-s.ended:
		return true
	case <-time.After(lastLinesTimeout):
		return false
	}
}
