package diskio

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// readLimit and otherLimit are the ages from which a read, or any other operation, counts as hanging. A read fetches one
	// block, whereas a sync, or a path lookup that is queued after a sync, may have to wait for megabytes on a busy disk.
	readLimit, otherLimit = 3 * time.Second, 10 * time.Second
	// slowRead is the duration from which a read counts as slow. It is ten times what a spinning disk needs for a block.
	slowRead = 100 * time.Millisecond
	// lostLimit is the age from which a hanging operation is given up as lost. A disk that is merely busy responds sooner.
	lostLimit = time.Minute
	// minWorkWait is the minimum time that RunUnlessDiskHangs waits, because its work may not depend on the hanging operation.
	minWorkWait = 5 * time.Second
	// maxCheckGap limits how much one call of Check adds to an age, so that a paused process does not look like a hanging disk.
	maxCheckGap = 1500 * time.Millisecond
)

// Watchdog detects disk operations that hang. A single one can stop a replica, even while all other operations succeed. The
// zero Watchdog is ready for use. It has no goroutine of its own, so its owner must call Check at least once a second.
type Watchdog struct {
	reads, others pending
	slowReads     atomic.Int64 // a time.Duration; see SlowReads

	mu        sync.Mutex // protects looked and the ages of reads and others
	checkedAt time.Time
}

// Hang describes an operation that has not returned. The zero Hang means that no operation hangs.
type Hang struct {
	Age  time.Duration
	Read bool
}

// Lost reports whether the operation has hung for so long that callers should stop waiting for it.
func (h Hang) Lost() bool { return h.Age >= lostLimit }

// String implements fmt.Stringer.
func (h Hang) String() string {
	kind := "an operation"
	if h.Read {
		kind = "a read"
	}
	return fmt.Sprintf("the disk is not responding: %s has been blocked for %v", kind, h.Age.Round(time.Second))
}

// Check checks the running operations, and returns one that hangs, if there is one. A nil Watchdog finds none.
func (w *Watchdog) Check() (_ Hang, found bool) {
	if w == nil {
		return Hang{}, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	passed := min(now.Sub(w.checkedAt), maxCheckGap)
	w.checkedAt = now
	switch read, other := w.reads.advance(passed), w.others.advance(passed); {
	case other >= max(otherLimit, read):
		return Hang{Age: other}, true
	case read >= readLimit:
		return Hang{Age: read, Read: true}, true
	}
	return Hang{}, false
}

// SlowReads returns the total time spent in slow reads. An average over all reads would be dominated by hits in the page cache.
func (w *Watchdog) SlowReads() time.Duration { return time.Duration(w.slowReads.Load()) }

func (w *Watchdog) endRead(g *generation, began time.Time) {
	g.end()
	if took := time.Since(began); took >= slowRead {
		w.slowReads.Add(int64(took))
	}
}

// RunUnlessDiskHangs runs work and returns its result. If a disk operation hangs for lostLimit, it returns an error that wraps
// base.ErrUnavailable instead. work then continues in the background, because a system call cannot be interrupted.
func (w *Watchdog) RunUnlessDiskHangs(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for began := time.Now(); ; {
		select {
		case err := <-done:
			return err
		case <-time.After(time.Second):
		}
		if hang, _ := w.Check(); hang.Lost() && time.Since(began) >= minWorkWait {
			return fmt.Errorf("%w: %v; the directory stays locked until the disk responds or the process exits", base.ErrUnavailable, hang)
		}
	}
}

// pending counts running operations in two generations, so that an operation needs no lock. New operations join the young
// generation. When the old generation has no operations left, the two swap roles.
type pending struct {
	young   atomic.Uint32 // the index in running of the young generation
	running [2]generation
	age     time.Duration // time since the last swap, which all operations of the old generation predate
}

// generation is a number of running operations.
type generation struct{ atomic.Int64 }

func (p *pending) begin() *generation {
	g := &p.running[p.young.Load()]
	g.Add(1)
	return g
}

func (g *generation) end() { g.Add(-1) }

// advance advances the clock by passed, and returns a lower bound on the age of the oldest running operation.
func (p *pending) advance(passed time.Duration) time.Duration {
	p.age += passed
	if old := 1 - p.young.Load(); p.running[old].Load() == 0 {
		p.young.Store(old)
		p.age = 0
	}
	return p.age
}
