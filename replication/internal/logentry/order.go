package logentry

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// Order keeps a pipelined transaction after the transactions whose uncommitted writes it has read. It affects only speed: a
// transaction that is out of order conflicts, and runs again. A log calls the methods on the goroutine that proposes the transaction,
// perhaps more than once.
type Order interface {
	// Anchored is called when the transaction begins a two-phase commit, before it takes any lock.
	Anchored(ctx context.Context, anchor base.ShardID)
	// AwaitPredecessors waits until the command that decides the transaction may be queued. It returns false if the transaction
	// should fail with a conflict instead.
	AwaitPredecessors(ctx context.Context) bool
	// Queued is called once the deciding command is queued ahead of all commands that this node proposes from now on.
	Queued()
	// Blocked is called when the transaction is about to wait for locks, which one of its successors may hold.
	Blocked()
}
