package outside

import (
	"sync"
	"time"
)

const (
	// relayTimeout is how long Do waits for a call before the call counts as late. It is shorter than an election timeout, because
	// the caller may be the Raft engine.
	relayTimeout = 250 * time.Millisecond
	// maxBacklog bounds the calls that are queued behind a late call. That is a few megabytes of log records, or several days of alerts.
	maxBacklog = 4096
)

// Relay runs calls that have no result. Normally the caller waits for its call, so that a line is in the log before the process
// continues. A call that takes longer than relayTimeout is late, and its caller stops waiting. While any call is late, further calls
// join a backlog without waiting, and later run one at a time. The zero value is ready for use.
type Relay struct {
	mu        sync.Mutex // protects the fields below, and those of every relayed
	running   int        // the number of calls in progress
	late      int        // how many of those calls are late
	lateFrom  time.Time  // when late last rose above 0
	backlog   []func()
	dropped   int // calls that did not fit into the backlog
	abandoned bool
}

// relayed is the state of one call.
type relayed struct{ late, returned bool }

// Do calls f, or queues it if an earlier call is late. A panic in f is not recovered, because a program may panic in OnFatal to exit.
func (r *Relay) Do(f func()) {
	if !r.admit(f) {
		return
	}
	call, done := &relayed{}, make(chan struct{})
	go func() {
		defer close(done)
		r.run(call, f)
	}()
	select {
	case <-done:
	case <-time.After(relayTimeout):
		r.mu.Lock()
		defer r.mu.Unlock()
		if call.late = !call.returned; call.late {
			if r.late++; r.late == 1 {
				r.lateFrom = time.Now()
			}
		}
	}
}

// admit reports whether f should be called now. Otherwise it adds f to the backlog, or drops it.
func (r *Relay) admit(f func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.abandoned || len(r.backlog) >= maxBacklog:
		r.dropped++
	case r.late > 0:
		r.backlog = append(r.backlog, f)
	default:
		r.running++
		return true
	}
	return false
}

// run calls f. When the last late call returns, it starts the first call of the backlog, which counts as late in its place. That call
// gets a new goroutine, because f may have called runtime.Goexit.
func (r *Relay) run(call *relayed, f func()) {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if call.late && r.late == 1 && len(r.backlog) > 0 {
			go r.run(call, r.backlog[0])
			r.backlog[0], r.backlog = nil, r.backlog[1:]
			return
		}
		if call.returned = true; call.late {
			r.late--
		}
		r.running--
	}()
	f()
}

// Delay returns how long there have been late calls without a break, or 0 if no call is late.
func (r *Relay) Delay() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.late == 0 {
		return 0
	}
	return time.Since(r.lateFrom)
}

// TakeDropped returns the number of dropped calls and resets it. While any call is late, it returns 0 and keeps counting.
func (r *Relay) TakeDropped() (dropped int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.late == 0 {
		dropped, r.dropped = r.dropped, 0
	}
	return dropped
}

// Abandon drops the backlog and all later calls.
func (r *Relay) Abandon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.abandoned, r.backlog = true, nil
}

// Busy implements Caller.
func (r *Relay) Busy() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running > 0
}
