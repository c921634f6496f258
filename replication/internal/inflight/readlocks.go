package inflight

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/replication/internal/logentry"
)

// ReadLocks are the locks of LockReads. A nil *ReadLocks has none.
type ReadLocks struct {
	a        *attempt
	released atomic.Bool
}

// LockReads locks all keys and ranges that a transaction has read, until they are released or
// expire. After an error there are no locks.
func (c Coordinator) LockReads(ctx context.Context, txn *logentry.Txn) (locks *ReadLocks, _ error) {
	err := c.runAttempts(ctx, txn, logentry.StepLockReads, func(a *attempt) error {
		locks = &ReadLocks{a: a}
		c.Holding.locks.Store(locks, nil)
		return nil
	})
	return locks, err
}

// Release releases the locks. It is idempotent, and safe for concurrent use.
func (l *ReadLocks) Release(ctx context.Context) {
	if l != nil && !l.released.Swap(true) {
		l.a.Holding.locks.Delete(l)
		l.a.startAbort(ctx)
	}
}

// Released reports whether Release was called. A node that stops calls it even while the transaction's function is running.
func (l *ReadLocks) Released() bool { return l != nil && l.released.Load() }

// Held reports whether all locks were in force until this call, regardless of clock skew. It asks the anchor, which costs a log
// entry. Other nodes release the locks only after the anchor has declared them expired, and from then on the anchor always
// reports them as expired.
func (l *ReadLocks) Held(ctx context.Context) bool {
	if l == nil {
		return false
	}
	res, err := l.a.Step(ctx, l.a.owner.Anchor, logentry.Step{Kind: logentry.StepExpire, Owner: l.a.owner})
	return err == nil && res.Status == logentry.StatusPending && !l.Released()
}

// Holding tracks the read locks and claims under which transaction functions are running on a node. The zero value is ready for
// use.
type Holding struct {
	locks sync.Map // whose keys are *ReadLocks
}

// ReleaseAll releases all tracked locks, even though their functions are still running. Otherwise the locks of a node that stops
// would block writes until they expire.
func (h *Holding) ReleaseAll(ctx context.Context) {
	for locks := range h.locks.Range {
		locks.(*ReadLocks).Release(ctx)
	}
}
