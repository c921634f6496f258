package replication

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication/internal/changes"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
)

// log orders transactions and applies them to the state machines of their shards. sololog
// implements it for a node without peers, raftLog for one whose shards are replicated; the suite in
// internal/logtest checks what both must do.
type log interface {
	reads.Log
	changes.Log
	metrics.Instruments
	// Propose returns once txn has been decided as durably as was promised, with the outcome in
	// txn.Result. A condition that failed is an outcome, not an error. An error is a *base.Error
	// that says whether txn was applied; after one the log may still use txn, so the caller must
	// neither change nor reuse it.
	Propose(ctx context.Context, txn *logentry.Txn) error
	// Claim has writes wait that would change the reads of txn, and other claims too whose reads the writes of txn would change. Reads
	// that begin after the call see all writes that do not wait. The writes of txn are checks. The claim is nil if the log cannot give one now.
	Claim(ctx context.Context, txn *logentry.Txn) *inflight.Claim
	// Leads reports whether this node runs the background work of a shard.
	Leads(shard base.ShardID) bool
	// ResolveTransactions finishes the transactions on a shard whose coordinator has not.
	ResolveTransactions(ctx context.Context, shard base.ShardID) error
	// Close decides what has been accepted and stops. Later proposals get ErrClosed.
	Close()
}
