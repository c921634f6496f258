package diskio

import (
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// compactionSpaceTimeout is how long a compaction waits for disk space, which another compaction may be about to free.
	compactionSpaceTimeout = 5 * time.Second
	// The pause after an aborted compaction is at least minCompactionPause, so that deletes get through between two attempts.
	// It grows up to maxCompactionPause, to limit useless I/O on a disk that stays full.
	minCompactionPause, maxCompactionPause = 5 * time.Second, 10 * time.Minute
)

// CompactionBackoff aborts compactions that run out of disk space, and delays the next ones. A compaction that waited for space
// would keep its partial output, so the disk would stay full to the last byte, and no delete could free it. With a nil
// CompactionBackoff, compactions wait for space.
type CompactionBackoff struct {
	// Full reports whether the free space is below the disk reserve. The pause grows only while it is. Full must not block.
	Full func() bool
	// Failures is notified when a compaction is aborted.
	Failures base.Notifier

	mu        sync.Mutex // protects the fields below; acquired while the engine holds its own locks
	abortedAt time.Time
	pause     time.Duration // how long after the last abort no compaction may start; 0 for no pause
}

// noteAbort records that a compaction was aborted for lack of space, and lengthens the pause.
func (b *CompactionBackoff) noteAbort() {
	if b == nil {
		return
	}
	defer b.Failures.Notify()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.abortedAt, b.pause = time.Now(), max(backoff.Delay(b.pause, maxCompactionPause, 1), minCompactionPause)
}

// Paused reports whether compactions are paused, so that none may start.
func (b *CompactionBackoff) Paused() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	since := time.Since(b.abortedAt)
	if since >= minCompactionPause && !b.Full() {
		b.pause = 0
	}
	return since < b.pause
}

// WaitForResume waits for the pause to end if the disk has free space again, which takes at most minCompactionPause. It reports
// whether compactions may start.
func (b *CompactionBackoff) WaitForResume(done <-chan struct{}) bool {
	if b.Paused() && !b.Full() {
		b.mu.Lock()
		left := minCompactionPause - time.Since(b.abortedAt)
		b.mu.Unlock()
		Pause(left, done, nil)
	}
	return !b.Paused()
}

// limitWait wraps op, a compaction's disk operation that the Guard retries, so that it waits only a limited time for space. After
// that time the wrapper stores the error in *full and returns nil, so that the Guard does not fence the store.
func (b *CompactionBackoff) limitWait(op func() error, full *error) func() error {
	if b == nil {
		return op
	}
	var began time.Time
	return func() error {
		err := op()
		switch {
		case !IsNoSpace(err):
		case began.IsZero():
			began = time.Now()
		case time.Since(began) >= compactionSpaceTimeout:
			b.noteAbort()
			*full, err = err, nil
		}
		return err
	}
}
