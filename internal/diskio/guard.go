package diskio

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// GuardConfig says how a store treats errors of its disk. The zero value of each field but Fence
// is usable.
type GuardConfig struct {
	Fence *Fence // tripped by the first failure of the disk
	// WaitForSpace makes writes wait on a full disk. Without it a full disk is a failed one.
	WaitForSpace bool
	// Relieve is called for a write that finds no space, and reports whether it has made some: the
	// write is tried again at once. mayWait says that the write could wait instead. nil makes none.
	Relieve func(mayWait bool) bool
	// SpaceInterval is the pause between two tries on a full disk.
	SpaceInterval time.Duration
	// WriteTimeout and ReadTimeout bound how long an operation is retried; 0 is no bound.
	WriteTimeout, ReadTimeout time.Duration
	// OnWait is called when writes wait, have stopped waiting, or have used up the budget. It
	// must not block.
	OnWait func()
}

// Guard runs the operations of a store on its disk. It retries those that fail because the process has
// no file descriptors, memory or space left. Any other failure of a write trips the fence, and no later
// operation reaches the disk. All methods may be called concurrently.
type Guard struct {
	GuardConfig
	syncs Syncs
	// retries says whether failed operations are retried: not before the store is open, nor
	// while it is closing.
	retries atomic.Bool
	closing context.Context // ends with Release
	release context.CancelFunc
	budget  atomic.Int64 // bytes that may be written before OnWait is called
	waiting atomic.Int32 // writes that are being retried
	reason  atomic.Pointer[error]
	memory  sync.Pool // of *[unsyncedPartBytes]byte, for what the files have not synced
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

// Retry says whether operations are retried from now on.
func (g *Guard) Retry(on bool) { g.retries.Store(on) }

// Release ends all waiting, since the store is closing.
func (g *Guard) Release() { g.release() }

// Syncs returns how long syncs take.
func (g *Guard) Syncs() *Syncs { return &g.syncs }

// SetBudget sets how many bytes may be written before OnWait is called.
func (g *Guard) SetBudget(bytes int64) { g.budget.Store(bytes) }

func (g *Guard) spend(bytes int) {
	if g.budget.Add(-int64(bytes)) < 0 {
		g.OnWait()
	}
}

// Waiting returns the error for which writes are being retried; nil if none is.
func (g *Guard) Waiting() error {
	if g.waiting.Load() == 0 {
		return nil
	}
	return *g.reason.Load()
}

// Write runs an operation that changes the disk and can be repeated. It reports whether that
// succeeded; if not, the fence is down.
func (g *Guard) Write(op, name string, fn func() error) bool {
	if g.Fence.Down() {
		return false
	}
	return g.check(op, name, g.persist(fn(), fn))
}

// persist repeats fn, which has returned err, for as long as that may pass.
func (g *Guard) persist(err error, fn func() error) error {
	for IsNoSpace(err) && g.Relieve(g.WaitForSpace && g.retries.Load()) {
		err = fn()
	}
	if err != nil && g.passes(err) && g.retries.Load() {
		err = g.retryWrite(err, fn)
	}
	return err
}

// Once is Write for what must not be repeated.
func (g *Guard) Once(op, name string, fn func() error) bool {
	return !g.Fence.Down() && g.check(op, name, fn())
}

// check trips the fence if an operation has failed for good.
func (g *Guard) check(op, name string, err error) bool {
	if err != nil {
		g.Fence.Trip(Typed("the disk failed: "+op+" "+name, err))
	}
	return err == nil
}

// Sync runs one of the ways to sync a file. A sync is never just repeated: after a failed fsync the kernel
// may have dropped the dirty pages. Some file systems, such as NFS, report a full disk only then. If
// rewrite is not nil, it writes again what was written since the last sync, and the file is
// synced anew as soon as there is space.
func (g *Guard) Sync(name string, fn, rewrite func() error) bool {
	if g.Fence.Down() {
		return false
	}
	err := g.syncs.Sync(name, fn)
	if IsNoSpace(err) && rewrite != nil {
		err = g.persist(err, func() error {
			if err := rewrite(); err != nil {
				return err
			}
			return g.syncs.Sync(name, fn)
		})
	}
	return g.check("sync", name, err)
}

// Read runs an operation that changes nothing. Its error is returned and does not fence.
func (g *Guard) Read(fn func() error) error {
	err := fn()
	if err != nil && IsExhausted(err) && g.retries.Load() {
		err = g.retry(fn, IsExhausted, g.ReadTimeout, func(error) {})
	}
	return err
}

func (g *Guard) passes(err error) bool { return IsExhausted(err) || g.WaitForSpace && IsNoSpace(err) }

func (g *Guard) retryWrite(err error, fn func() error) error {
	note := func(err error) {
		g.reason.Store(&err)
		g.OnWait()
	}
	g.reason.Store(&err)
	g.waiting.Add(1)
	err = g.retry(fn, g.passes, g.WriteTimeout, note)
	g.waiting.Add(-1)
	g.OnWait()
	return err
}

// retry repeats fn, which has failed, until it succeeds, fails for good, or waiting ends. The first repetition comes
// without a pause, since the caller may hold locks of an engine.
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
