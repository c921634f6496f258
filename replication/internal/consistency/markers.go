package consistency

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// maxExpected bounds the markers that a node expects. A comparison needs one at a time.
const maxExpected = 64

// Markers holds the markers that the replicas of a node expect. A marker is a log entry that changes nothing, at which all replicas
// take a snapshot for a comparison. The zero value is ready for use, and a nil Markers expects none.
type Markers struct {
	mu       sync.Mutex // protects expected
	expected map[base.RequestID]chan<- marked
}

// position identifies an entry in the log of a group.
type position struct {
	group base.GroupID
	index uint64
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.group, q.group), cmp.Compare(p.index, q.index))
}

// marked is the state of a store right after a marker.
type marked struct {
	at   position
	snap *storage.Snapshot // nil after an error
	err  error
}

// expect registers a marker, and returns the channel that receives the state after it. The receiver must close the snapshot. The
// caller must call forget in any case.
func (m *Markers) expect(id base.RequestID) (_ <-chan marked, forget func(), _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.expected) >= maxExpected || m.expected[id] != nil {
		return nil, nil, fmt.Errorf("%w: too many comparisons are running", base.ErrOverloaded)
	}
	if m.expected == nil {
		m.expected = map[base.RequestID]chan<- marked{}
	}
	reached := make(chan marked, 1)
	m.expected[id] = reached
	return reached, func() {
		m.mu.Lock()
		delete(m.expected, id)
		m.mu.Unlock()
		if len(reached) > 0 {
			if state := <-reached; state.err == nil {
				_ = state.snap.Close()
			}
		}
	}, nil
}

// In returns the expected markers in an entry.
func (m *Markers) In(e *logentry.Entry) (ids []base.RequestID) {
	for i := range e.Commands {
		if dropped := e.Commands[i].DropRecords; m != nil && len(dropped) == 1 {
			m.mu.Lock()
			if m.expected[dropped[0]] != nil {
				ids = append(ids, dropped[0])
			}
			m.mu.Unlock()
		}
	}
	return ids
}

// Reach takes the snapshots for the markers of an entry. REQUIRES: the store has applied that entry, and no later entry of the group.
func (m *Markers) Reach(ids []base.RequestID, store *storage.Store, group base.GroupID, index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		if reached := m.expected[id]; reached != nil {
			snap, err := store.NewSnapshot()
			reached <- marked{position{group, index}, snap, err}
			delete(m.expected, id)
		}
	}
}
