package inflight

import (
	"context"
	"sync"

	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Claim reserves the keys of an Update that keeps conflicting. Other writes to them wait while its function runs, for at most
// LockTimeout. A claim only saves attempts: the commit validates its reads as usual. A nil *Claim means no claim.
type Claim struct {
	Locks   *ReadLocks // nil on a standalone node, whose log enforces claims without locks
	release func()
}

// NewClaim returns a claim that calls release, at most once, when it ends.
func NewClaim(release func()) *Claim { return &Claim{release: sync.OnceFunc(release)} }

// Claim returns the locks as a claim.
func (l *ReadLocks) Claim(ctx context.Context) *Claim {
	c := NewClaim(func() { l.Release(ctx) })
	c.Locks = l
	return c
}

// HandTo passes the claim to the transaction that commits the run. Each shard then releases the claim as it applies that
// transaction.
func (c *Claim) HandTo(txn *logentry.Txn) {
	if c == nil {
		return
	}
	txn.Unclaim = c.release
	if c.Locks == nil {
		return
	}
	for i := range txn.Parts {
		txn.Parts[i].Command.Claim = c.Locks.a.owner.Txn
	}
}

// Release ends the claim. It is idempotent.
func (c *Claim) Release() {
	if c != nil {
		c.release()
	}
}
