package diskio

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// metricsTimeout bounds how long EngineMetrics waits for the engine.
const metricsTimeout = time.Second

// EngineMetrics reads the metrics of an engine with a timeout. The engine collects them under its manifest lock, which stays
// held while a write to the manifest waits for disk space.
type EngineMetrics struct {
	db *pebble.DB

	mu   sync.Mutex     // protects the fields below
	done chan struct{}  // closed when the running collection finishes; nil if none is running
	last pebble.Metrics // the result of the last finished collection
}

// Watch attaches e to an engine that was just opened.
func (e *EngineMetrics) Watch(db *pebble.DB) { e.db, e.last = db, *db.Metrics() }

// Read returns the current metrics. If the engine does not respond within metricsTimeout, it returns the last known ones.
func (e *EngineMetrics) Read() pebble.Metrics {
	timer := time.NewTimer(metricsTimeout)
	defer timer.Stop()
	for current := false; !current; { // a collection that started before this call may be out of date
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

// Last returns the most recently collected metrics. It does not wait for the engine.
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

// Wait waits for a running collection to finish. The engine must not be closed before Wait returns.
func (e *EngineMetrics) Wait() {
	e.mu.Lock()
	done := e.done
	e.mu.Unlock()
	if done != nil {
		<-done
	}
}
