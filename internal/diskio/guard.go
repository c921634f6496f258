package diskio

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// GuardConfig configures how a store handles errors of its disk. Only Fence is required.
type GuardConfig struct {
	Fence *Fence // tripped by the first failure of the disk
	// WaitForSpace makes writes wait on a full disk. Otherwise a full disk counts as a disk failure.
	WaitForSpace bool
	// Relieve, if not nil, is called when a write finds the disk full. It reports whether it has freed some space, in which
	// case the write is retried at once. mayWait is true if the write could wait for space instead.
	Relieve func(mayWait bool) bool
	// SpaceInterval is the delay between two attempts on a full disk.
	SpaceInterval time.Duration
	// WriteTimeout and ReadTimeout limit how long an operation is retried. Zero means no limit.
	WriteTimeout, ReadTimeout time.Duration
	// OnWait is called when writes start or stop waiting, and when they exceed the budget (see SetBudget). It must not block.
	OnWait func()
}

// Guard runs the disk operations of a store. It retries those that fail for lack of file descriptors, memory or disk space.
// Any other failure of a write trips the fence, after which no write reaches the disk. It is safe for concurrent use.
type Guard struct {
	GuardConfig
	syncs Syncs
	// retries is whether failed operations are retried. It is false while the store is opening or closing.
	retries         atomic.Bool
	closing         context.Context // canceled by Release
	release         context.CancelFunc
	budget          atomic.Int64 // bytes that may be written before OnWait is called
	waiting         atomic.Int32 // writes that are being retried
	reason          atomic.Pointer[error]
	unsyncedBuffers sync.Pool // of *[unsyncedPartBytes]byte, the buffers of Unsynced
}

// NewGuard returns a Guard that does not retry yet.
func NewGuard(cfg GuardConfig) *Guard {
	if cfg.OnWait == nil {
		cfg.OnWait = func() {}
	}
	if cfg.Relieve == nil {
		cfg.Relieve = func(bool) bool { return false }
	}
	g := &Guard{GuardConfig: cfg}
	g.closing, g.release = context.WithCancel(context.Background())
	return g
}

// Retry turns the retrying of failed operations on or off.
func (g *Guard) Retry(on bool) { g.retries.Store(on) }

// Release makes all waiting operations return. The store calls it when it closes.
func (g *Guard) Release() { g.release() }

// Syncs returns the latency statistics of the disk's syncs.
func (g *Guard) Syncs() *Syncs { return &g.syncs }

// SetBudget sets how many bytes may be written before OnWait is called.
func (g *Guard) SetBudget(bytes int64) { g.budget.Store(bytes) }

// spend deducts written bytes from the budget.
func (g *Guard) spend(bytes int) {
	if g.budget.Add(-int64(bytes)) < 0 {
		g.OnWait()
	}
}

// Waiting returns the error for which writes are currently being retried, or nil if no write is waiting.
func (g *Guard) Waiting() error {
	if g.waiting.Load() == 0 {
		return nil
	}
	return *g.reason.Load()
}

// Write runs fn, an operation that changes the disk and is safe to retry. It reports whether fn succeeded. If not, the fence
// has tripped.
func (g *Guard) Write(op, name string, fn func() error) bool {
	if g.Fence.Down() {
		return false
	}
	return g.check(op, name, g.retryTransient(fn(), fn))
}

// retryTransient retries fn, whose first attempt returned err, for as long as its error is transient. It returns the last error.
func (g *Guard) retryTransient(err error, fn func() error) error {
	for IsNoSpace(err) && g.Relieve(g.WaitForSpace && g.retries.Load()) {
		err = fn()
	}
	if err != nil && g.shouldRetry(err) && g.retries.Load() {
		err = g.retryWrite(err, fn)
	}
	return err
}

// Once is like Write, for an operation that must not be retried.
func (g *Guard) Once(op, name string, fn func() error) bool {
	return !g.Fence.Down() && g.check(op, name, fn())
}

// check trips the fence if err, the final result of an operation, is not nil. It reports whether the operation succeeded.
func (g *Guard) check(op, name string, err error) bool {
	if err != nil {
		g.Fence.Trip(Typed("the disk failed: "+op+" "+name, err))
	}
	return err == nil
}

// Sync calls fn, which is one of a file's sync methods, and reports success as Write does. A failed sync is never simply
// retried, because the kernel may have dropped the dirty pages. But some file systems, such as NFS, report a full disk only on
// fsync. In that case Sync waits for space, calls rewrite, and syncs again. rewrite must repeat all writes since the last sync.
// If it is nil, the failure trips the fence.
func (g *Guard) Sync(name string, fn, rewrite func() error) bool {
	if g.Fence.Down() {
		return false
	}
	err := g.syncs.Sync(name, fn)
	if IsNoSpace(err) && rewrite != nil {
		err = g.retryTransient(err, func() error {
			if err := rewrite(); err != nil {
				return err
			}
			return g.syncs.Sync(name, fn)
		})
	}
	return g.check("sync", name, err)
}

// Read runs an operation that does not change the disk. A failure is returned to the caller and does not trip the fence.
func (g *Guard) Read(fn func() error) error {
	err := fn()
	if err != nil && IsExhausted(err) && g.retries.Load() {
		err = g.retry(fn, IsExhausted, g.ReadTimeout, func(error) {})
	}
	return err
}

// shouldRetry reports whether a write that failed with err should be retried.
func (g *Guard) shouldRetry(err error) bool {
	return IsExhausted(err) || g.WaitForSpace && IsNoSpace(err)
}

// retryWrite retries a write that has failed with err, and makes the wait visible to Waiting.
func (g *Guard) retryWrite(err error, fn func() error) error {
	note := func(err error) {
		g.reason.Store(&err)
		g.OnWait()
	}
	g.reason.Store(&err)
	g.waiting.Add(1)
	err = g.retry(fn, g.shouldRetry, g.WriteTimeout, note)
	g.waiting.Add(-1)
	g.OnWait()
	return err
}

// retry repeats fn, which has failed, until it succeeds, fails permanently or times out, or the store closes or is fenced. It
// calls note before each pause. The first retry is immediate, because the caller may hold locks of the engine.
func (g *Guard) retry(fn func() error, passes func(error) bool, timeout time.Duration, note func(error)) error {
	err := fn()
	for began := time.Now(); err != nil && passes(err) && (timeout == 0 || time.Since(began) < timeout); err = fn() {
		note(err)
		pause := RetryPause
		if !IsExhausted(err) {
			pause = g.SpaceInterval
		}
		if !Pause(pause, g.closing.Done(), g.Fence.Tripped()) || !g.retries.Load() {
			break
		}
	}
	return err
}
