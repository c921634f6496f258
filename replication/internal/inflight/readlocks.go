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
	err := c.gather(ctx, txn, logentry.StepLockReads, func(a *attempt) error {
		locks = &ReadLocks{a: a}
		c.Holding.locks.Store(locks, nil)
		return nil
	})
	return locks, err
}

// Release releases the locks. It may be called again, also concurrently.
func (l *ReadLocks) Release(ctx context.Context) {
	if l != nil && !l.released.Swap(true) {
		l.a.Holding.locks.Delete(l)
		l.a.startAbort(ctx)
	}
}

// Released reports whether Release was called, which a stop of the node does while a function runs.
func (l *ReadLocks) Released() bool { return l != nil && l.released.Load() }

// Held reports whether all locks were in force until the call, whatever the clocks say: others end them only after the anchor has
// found them expired, and then it always does. That takes an entry in its log.
func (l *ReadLocks) Held(ctx context.Context) bool {
	if l == nil {
		return false
	}
	res, err := l.a.Step(ctx, l.a.owner.Anchor, logentry.Step{Kind: logentry.StepExpire, Owner: l.a.owner})
	return err == nil && res.Status == logentry.StatusPending && !l.Released()
}

// Holding has the locks under which functions of callers run, one for each such call. The zero value has none.
type Holding struct {
	locks sync.Map // whose keys are *ReadLocks
}

// ReleaseAll releases them while the functions go on: a node that stops would leave them in the way of writes until they expire.
func (h *Holding) ReleaseAll(ctx context.Context) {
	for locks := range h.locks.Range {
		locks.(*ReadLocks).Release(ctx)
	}
}
