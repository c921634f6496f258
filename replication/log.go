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

// log orders transactions and applies them to the state machines of their shards. sololog implements it for a standalone node,
// and raftLog for a cluster. The suite in internal/logtest checks the behavior that both must have.
type log interface {
	reads.Log
	changes.Log
	metrics.Instruments
	// Propose returns once txn is decided with the configured durability, and stores the outcome in txn.Result. A failed
	// condition is an outcome, not an error. An error is a *base.Error that says whether txn was applied. After an error, the
	// log may still use txn, so the caller must neither change nor reuse it.
	Propose(ctx context.Context, txn *logentry.Txn) error
	// Claim reserves the keys of txn, whose writes must be checks. While the claim lasts, writes that would change the reads of
	// txn have to wait. So do other claims that read a key which txn writes. Reads that begin after the call see every write
	// that is not held back. Claim returns nil if the log cannot grant a claim now.
	Claim(ctx context.Context, txn *logentry.Txn) *inflight.Claim
	// Leads reports whether this node runs the background work of a shard.
	Leads(shard base.ShardID) bool
	// ResolveTransactions finishes the transactions on a shard that their coordinators have left unfinished.
	ResolveTransactions(ctx context.Context, shard base.ShardID) error
	// Close decides the accepted transactions and stops the log. Later proposals fail with ErrClosed.
	Close()
}
