package logentry

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// Order keeps a pipelined transaction behind those whose writes it has read. It affects only speed: out of order, the
// transaction conflicts. A log calls the methods on the goroutine that proposes the transaction, perhaps more than once.
type Order interface {
	// Anchored announces a two-phase commit, before it takes any lock.
	Anchored(ctx context.Context, anchor base.ShardID)
	// AwaitPredecessors waits until the deciding command may be queued. It is false if the transaction should conflict instead.
	AwaitPredecessors(ctx context.Context) bool
	// Queued reports that the deciding command is ahead of those that this node proposes from now on.
	Queued()
	// Blocked reports that the transaction is about to wait for locks, which a successor may hold.
	Blocked()
}
