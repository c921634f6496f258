package inflight

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
)

// ConflictQueue lets the Updates of one node that have met on a key run in order of arrival,
// instead of all retrying at once. It only saves work: the shards check and lock, and an Update whose
// queues have stalled continues without its turn. Its methods may be called concurrently.
//
// A Waiter joins the queues of all its keys in one step. So of any two waiters one is ahead of the
// other on every key that they share, and there is no deadlock.
type ConflictQueue struct {
	limit   int
	nesting nesting

	mu          sync.Mutex                  // protects what follows, and the mutable fields of each Waiter; a leaf
	queues      map[base.Key]*keyQueue      // none is empty
	byGoroutine map[goroutineName][]*Waiter // those that are identified; more than one if Updates are nested
	waiters     int
}

// keyQueue holds the waiters for one key, in order of arrival.
type keyQueue struct {
	waiters []*Waiter
	moved   time.Time // when its first waiter last changed or finished a run
}

// NewConflictQueue returns a queue for at most limit waiters.
func NewConflictQueue(limit int) *ConflictQueue {
	return &ConflictQueue{
		limit:       limit,
		nesting:     nesting{marker: findMarker()},
		queues:      make(map[base.Key]*keyQueue),
		byGoroutine: make(map[goroutineName][]*Waiter),
	}
}

// Waiter is one transaction in the queues of its keys. It is the turn of the first in each queue.
type Waiter struct {
	queue   *ConflictQueue
	keys    []base.Key // each once
	ready   chan struct{}
	missing int  // queues in which others are ahead
	removed bool // from the queues of its keys, because they had stalled
	// goroutine is the one that runs the transaction. It is zero until identify is called.
	goroutine   goroutineName
	runsUnnamed atomic.Bool // the function is running, and goroutine is zero
	// Reads is for the caller: what the transaction has read.
	Reads map[base.Key]base.Version
}

// Enqueue adds a transaction to the queues of its keys, which may repeat; it takes over the slice.
// It returns nil if the limit is reached. The caller must call Leave.
func (q *ConflictQueue) Enqueue(keys []base.Key) *Waiter {
	slices.SortFunc(keys, base.Key.Compare)
	w := &Waiter{queue: q, keys: slices.Compact(keys), ready: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiters >= q.limit {
		return nil
	}
	q.waiters++
	for _, key := range w.keys {
		queue := q.queues[key]
		if queue == nil {
			queue = &keyQueue{moved: time.Now()}
			q.queues[key] = queue
		} else {
			w.missing++
		}
		queue.waiters = append(queue.waiters, w)
	}
	if w.missing == 0 {
		close(w.ready)
	}
	return w
}

// Busy reports whether any of the keys has a queue.
func (q *ConflictQueue) Busy(keys []base.Key) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		if q.queues[key] != nil {
			return true
		}
	}
	return false
}

// Len returns how many waiters there are.
func (q *ConflictQueue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiters
}

// Wait returns when it is the turn of the waiter on all of its keys, when the context is done, or when it
// has waited for the stall time and none of its queues has moved for that long. The length of a moving queue
// does not matter: if waiters ran out of turn because it is long, they would only make each other fail.
//
// A stall removes the waiter from its queues, together with the transactions that held it up. So those
// that conflict again form a new queue, instead of stalling behind the same transaction.
func (w *Waiter) Wait(ctx context.Context, stall time.Duration) {
	timer := time.NewTimer(stall)
	defer timer.Stop()
	for {
		select {
		case <-w.ready:
			return
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		left := w.removeIfStalled(stall)
		if left <= 0 {
			return
		}
		timer.Reset(left)
	}
}

// removeIfStalled returns the time until the queues of the waiter count as stalled, and handles the stall if there is none left.
func (w *Waiter) removeIfStalled(stall time.Duration) (left time.Duration) {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.missing == 0 || w.removed {
		return 0
	}
	for _, key := range w.keys {
		if queue := q.queues[key]; queue.waiters[0] != w {
			left = max(left, stall-time.Since(queue.moved))
		}
	}
	if left > 0 {
		return left
	}
	q.remove(w, false)
	for _, key := range w.keys {
		if queue := q.queues[key]; queue != nil && queue.waiters[0].missing == 0 && time.Since(queue.moved) >= stall {
			// This is no progress: the next waiter may need the same unavailable shard, and the others must not wait for each in turn.
			q.remove(queue.waiters[0], false)
		}
	}
	return 0
}

// Progress tells the waiters behind w that it has finished a run and will try again.
func (w *Waiter) Progress() {
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for _, key := range w.keys {
		if queue := q.queues[key]; queue != nil && queue.waiters[0] == w {
			queue.moved = now
		}
	}
}

func (w *Waiter) has(key base.Key) bool {
	_, found := slices.BinarySearchFunc(w.keys, key, base.Key.Compare)
	return found
}

// Covers reports whether the waiter is in the queues of all of the keys.
func (w *Waiter) Covers(keys []base.Key) bool {
	for _, key := range keys {
		if !w.has(key) {
			return false
		}
	}
	w.queue.mu.Lock()
	defer w.queue.mu.Unlock()
	return !w.removed
}

// Leave leaves all queues. It is called once. A nil Waiter is in none.
func (w *Waiter) Leave() {
	if w == nil {
		return
	}
	q := w.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiters--
	if rest := slices.DeleteFunc(q.byGoroutine[w.goroutine], func(other *Waiter) bool { return other == w }); len(rest) > 0 {
		q.byGoroutine[w.goroutine] = rest
	} else {
		delete(q.byGoroutine, w.goroutine)
	}
	if !w.removed {
		q.remove(w, true)
	}
}

// remove takes a waiter out of its queues. With progress, those in which it was first count as moving. REQUIRES: mu is locked.
func (q *ConflictQueue) remove(w *Waiter, progress bool) {
	w.removed = true
	for _, key := range w.keys {
		queue := q.queues[key]
		if at := slices.Index(queue.waiters, w); at > 0 {
			queue.waiters = slices.Delete(queue.waiters, at, at+1)
			continue
		}
		queue.waiters[0] = nil
		if queue.waiters = queue.waiters[1:]; len(queue.waiters) == 0 {
			delete(q.queues, key)
			continue
		}
		if progress {
			queue.moved = time.Now()
		}
		next := queue.waiters[0]
		if next.missing--; next.missing == 0 {
			close(next.ready)
		}
	}
}

// minBackoff and maxBackoff bound the pause between attempts at a transaction.
const (
	minBackoff = 50 * time.Microsecond
	maxBackoff = 20 * time.Millisecond
)

// Backoff waits before the next attempt: a random time that grows with attempt, so that transactions
// which conflicted do not conflict again. An error means that ctx has ended and nothing was applied.
func Backoff(ctx context.Context, attempt int) error {
	select {
	case <-time.After(backoff.FullJitter(backoff.Delay(minBackoff, maxBackoff, attempt))):
		return nil
	case <-ctx.Done():
		return NotApplied(base.GivenUp(ctx))
	}
}
