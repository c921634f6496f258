package diskio

import (
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// compactionPatience is how long a compaction waits for space: another one may be about to end.
	compactionPatience = 5 * time.Second
	// minCompactionPause lets deletes through between two attempts. maxCompactionPause spares a disk that stays full.
	minCompactionPause, maxCompactionPause = 5 * time.Second, 10 * time.Minute
)

// CompactionBackoff makes compactions give up when they find no space, and delays the next ones. A compaction that waited would keep
// its output, so the disk would stay full to the last byte, and no delete could free it. With a nil CompactionBackoff compactions wait.
type CompactionBackoff struct {
	// Full reports whether the disk is below its reserve; only then do pauses grow. It must not block.
	Full func() bool
	// Failures is notified when a compaction gives up.
	Failures base.Notifier

	mu     sync.Mutex // protects the fields below; taken with locks of the engine held
	gaveUp time.Time
	pause  time.Duration // 0: there is none
}

// giveUp notes that a compaction has found no space.
func (b *CompactionBackoff) giveUp() {
	if b == nil {
		return
	}
	defer b.Failures.Notify()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gaveUp, b.pause = time.Now(), max(backoff.Delay(b.pause, maxCompactionPause, 1), minCompactionPause)
}

// Holds reports whether no compaction may begin now.
func (b *CompactionBackoff) Holds() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	since := time.Since(b.gaveUp)
	if since >= minCompactionPause && !b.Full() {
		b.pause = 0
	}
	return since < b.pause
}

// Outwait waits for the end of the pause if the disk has room again, which takes minCompactionPause at most. It reports
// whether compactions may begin.
func (b *CompactionBackoff) Outwait(done <-chan struct{}) bool {
	if b.Holds() && !b.Full() {
		b.mu.Lock()
		left := minCompactionPause - time.Since(b.gaveUp)
		b.mu.Unlock()
		Pause(left, done, nil)
	}
	return !b.Holds()
}

// limit returns op, an operation of a compaction that the guard repeats, with a bound on the wait for space. Then the result
// reports success, so that the store is not fenced, and sets full.
func (b *CompactionBackoff) limit(op func() error, full *error) func() error {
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
		case time.Since(began) >= compactionPatience:
			b.giveUp()
			*full, err = err, nil
		}
		return err
	}
}
