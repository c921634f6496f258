package outside

import (
	"sync"
	"time"
)

const (
	// relayPatience is how long a Relay lets its caller wait. The caller may be raft, and the time is shorter than an election timeout.
	relayPatience = 250 * time.Millisecond
	// maxBacklog bounds the calls behind a late call: a few megabytes of log records, or the alerts of days.
	maxBacklog = 4096
)

// Relay makes calls that have no result. The caller waits for a prompt call, so that a line is in the log before the process goes on.
// Behind a late call nobody waits: further calls join a backlog, and are made one at a time. The zero value is ready for use.
type Relay struct {
	mu        sync.Mutex // protects the rest, and each relayed
	running   int        // calls
	late      int        // of these, for which no caller waits
	lateFrom  time.Time  // since when late is not 0
	backlog   []func()
	dropped   int // calls that did not fit into the backlog
	abandoned bool
}

// relayed is the state of one call.
type relayed struct{ late, returned bool }

// Do calls f. A panic of f ends the process, as a program may want in OnFatal.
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
	case <-time.After(relayPatience):
		r.mu.Lock()
		defer r.mu.Unlock()
		if call.late = !call.returned; call.late {
			if r.late++; r.late == 1 {
				r.lateFrom = time.Now()
			}
		}
	}
}

// admit reports whether f is to be called now; otherwise f joins the backlog, or is dropped.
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

// run calls f. The last of the late calls hands its place to the first of the backlog, on a new goroutine, as f may call runtime.Goexit.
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

// Delay returns for how long calls have been late; 0 if none is.
func (r *Relay) Delay() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.late == 0 {
		return 0
	}
	return time.Since(r.lateFrom)
}

// TakeDropped returns the number of dropped calls that it has not returned before; 0 while calls are late.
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
