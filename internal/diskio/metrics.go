package diskio

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// metricsTimeout bounds how long EngineMetrics waits for the engine.
const metricsTimeout = time.Second

// EngineMetrics reads the metrics of an engine. The engine collects them under the lock of its manifest, and
// keeps that while a write of the manifest waits for space.
type EngineMetrics struct {
	db *pebble.DB

	mu   sync.Mutex     // protects the fields below
	done chan struct{}  // closed when the call in flight has ended; nil: there is none
	last pebble.Metrics // of the last call that has ended
}

// Watch begins with an engine that was just opened.
func (e *EngineMetrics) Watch(db *pebble.DB) { e.db, e.last = db, *db.Metrics() }

// Read returns the metrics as they are now, or as they were before the manifest had to wait.
func (e *EngineMetrics) Read() pebble.Metrics {
	timer := time.NewTimer(metricsTimeout)
	defer timer.Stop()
	for current := false; !current; { // a call that others have begun may know less
		e.mu.Lock()
		if current = e.done == nil; current {
			e.done = make(chan struct{})
			go e.collect()
		}
		done := e.done
		e.mu.Unlock()
		select {
		case <-done:
		case <-timer.C:
			current = true
		}
	}
	return e.Last()
}

// Last returns the metrics as they were read last. It does not wait for the engine.
func (e *EngineMetrics) Last() pebble.Metrics {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.last
}

func (e *EngineMetrics) collect() {
	m := e.db.Metrics()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = *m
	close(e.done)
	e.done = nil
}

// Wait returns once no call is in flight. The engine must not be closed before.
func (e *EngineMetrics) Wait() {
	e.mu.Lock()
	done := e.done
	e.mu.Unlock()
	if done != nil {
		<-done
	}
}
