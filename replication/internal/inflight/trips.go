package inflight

import (
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// slowTrip is the latency from which the stages of an entry are remembered.
	slowTrip = 10 * time.Millisecond
	// keptTrips is how many slow entries are remembered. While a disk stalls, each group has one or two.
	keptTrips = 256
)

// Trips remembers where the latest slow log entries of a node spent their time, to explain slow writes. A trip is one entry's
// way from its proposal until it is applied. The zero value is ready for use. It is safe for concurrent use.
type Trips struct {
	mu   sync.Mutex // protects ring and next; only slow entries and slow operations take it
	ring []trip
	next int
}

type trip struct {
	group  base.GroupID
	ended  time.Time
	stages base.Stages
}

// Note records an entry that has just finished, if it was slow. It must be called before the entry's callers get their results.
func (t *Trips) Note(group base.GroupID, s base.Stages) {
	if s.Forward+s.Quorum+s.Apply < slowTrip {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.ring) < keptTrips {
		t.ring = append(t.ring, trip{})
	}
	t.ring[t.next] = trip{group, time.Now(), s}
	t.next = (t.next + 1) % keptTrips
}

// Of returns the stages of a write that has just finished after the duration took. They are the stages of its group's last
// entry, and the remaining time is attributed to the queue. Entries of one group that finish at the same moment may be confused.
func (t *Trips) Of(group base.GroupID, took time.Duration) (s base.Stages) {
	t.mu.Lock()
	defer t.mu.Unlock()
	newest := time.Now().Add(-took)
	for i := range t.ring {
		if e := &t.ring[i]; e.group == group && e.ended.After(newest) && e.stages.Forward+e.stages.Quorum+e.stages.Apply <= took {
			newest, s = e.ended, e.stages
		}
	}
	if s != (base.Stages{}) {
		s.Queue = took - s.Forward - s.Quorum - s.Apply
	}
	return s
}
