package inflight

import (
	"context"
	"sync"

	"github.com/distributedcache/cache/replication/internal/logentry"
)

// Claim has other writes wait while an Update that keeps meeting conflicts runs its function, for at most LockTimeout. A claim only
// saves attempts: the commit checks its reads as without one. A nil *Claim is no claim.
type Claim struct {
	Locks   *ReadLocks // nil if the log has no locks
	release func()
}

// NewClaim returns a claim that release ends.
func NewClaim(release func()) *Claim { return &Claim{release: sync.OnceFunc(release)} }

// Claim returns the locks as a claim.
func (l *ReadLocks) Claim(ctx context.Context) *Claim {
	c := NewClaim(func() { l.Release(ctx) })
	c.Locks = l
	return c
}

// HandTo has a transaction take the place of the claim.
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

// Release ends the claim. It may be called again.
func (c *Claim) Release() {
	if c != nil {
		c.release()
	}
}
