package diskio

import "sync/atomic"

// CompactionHold lets a store postpone the automatic compactions of its engine. Compactions that only drop files are
// not affected. The zero value postpones nothing, and it is safe for concurrent use.
type CompactionHold struct {
	on     atomic.Bool
	lifted atomic.Int32
}

// Set starts or ends the hold. After the hold ends, a waiting compaction starts within retryCompaction.
func (h *CompactionHold) Set(on bool) { h.on.Store(on) }

// Lift suspends the hold until restore is called. A manual compaction needs that, because it queues behind automatic ones.
func (h *CompactionHold) Lift() (restore func()) {
	h.lifted.Add(1)
	return func() { h.lifted.Add(-1) }
}

func (h *CompactionHold) isLifted() bool { return h.lifted.Load() > 0 }

func (h *CompactionHold) holds() bool { return h != nil && h.on.Load() && !h.isLifted() }
