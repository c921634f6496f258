package replication

import (
	"context"
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// A pipelined Update reads the values that the preceding Update is still committing. These uncommitted values are called
// guesses. The Update commits only if each key then has the guessed value and expiry, and safety depends on that check alone.
// See "Pipelined updates" in TRANSACTIONS.md.

const (
	// pipelinedAttempts is how many runs of a call may be pipelined. It leaves two ordinary ones before the call takes a claim.
	pipelinedAttempts = attemptsWithoutClaim - 2
	// maxPipelineDepth bounds the commits in progress for one key, and so the runs that one failure wastes. That many commits
	// fill one log entry.
	maxPipelineDepth = maxBatchWrites
)

// mayPipeline reports whether all members can validate a read by its content. A standalone node always can, because it does not
// store commands.
func (h *Host) mayPipeline() bool { return h.raft == nil || h.Finalized() }

// takeGuesses fetches the guesses for the next run, and waits for the pipelined commits that the run cannot build on. It reports
// whether the run can skip the read barrier.
func (u *update) takeGuesses(ctx context.Context, last *Tx) (unconfirmed bool) {
	p := u.h.pipeline
	if p.Idle() || u.turn != nil {
		return false
	}
	keys := slices.DeleteFunc(last.keys(), last.onlyAdds)
	if !u.pipelined {
		p.Drain(ctx, keys)
		return false
	}
	guesses, waited := p.Follow(ctx, keys, u.queuedAt)
	if guesses == nil || ctx.Err() != nil {
		return false
	}
	u.guesses = guesses
	u.turn = guesses.ShareTurn()
	return !waited
}

// confirmGuesses reports whether everything that a run has read was valid at one moment. It drops the run's writes, and
// proposes its reads for validation directly after its predecessors. A call that commits nothing, such as a declined payment,
// therefore does not hold up the calls after it.
func (u *update) confirmGuesses(ctx context.Context, tx *Tx) bool {
	tx.dropWrites()
	txn := tx.txn(base.TxOptions{})
	if tx.torn() || !tx.fitsPipeline() || !u.h.inOneLog(txn) {
		u.pipelined = false
		return false
	}
	if err := u.proposePipelined(ctx, tx, txn, nil, u.h.log.Propose); err != nil {
		u.pipelined = false
		return false
	}
	return txn.Result.Status == logentry.StatusApplied
}

// proposePipelined proposes the transaction of a run after those of its predecessors, and lets the next call build on its writes.
func (u *update) proposePipelined(ctx context.Context, tx *Tx, txn *logentry.Txn, writes []inflight.Guess,
	propose func(context.Context, *logentry.Txn) error,
) error {
	wasQueued := u.queued != nil
	link := u.h.pipeline.Start(inflight.Run{
		Reads:   slices.DeleteFunc(slices.Collect(maps.Keys(tx.reads)), tx.onlyAdds),
		Guessed: tx.guessed,
		Writes:  writes,
		Turn:    u.turn,
		Pass:    u.leaveQueue,
	})
	if link == nil {
		txn.Result.Status = logentry.StatusConflict
		return nil
	}
	applied := false
	defer func() { link.End(applied) }()
	tx.requireGuesses(txn)
	txn.Order = link
	txn.HasTurn = txn.HasTurn || tx.guessed != nil
	if u.h.inOneLog(txn) && !link.AwaitPredecessors(ctx) {
		txn.Result.Status = logentry.StatusConflict
		return nil
	}
	if err := propose(ctx, txn); err != nil {
		return err
	}
	applied = txn.Result.Status == logentry.StatusApplied && !txn.Result.Replayed
	if txn.Result.Status == logentry.StatusConflict && !link.Conflicted(ctx) && wasQueued {
		// Another writer has interfered. This call now keeps its place in the queue until it succeeds, so that it cannot break
		// another chain of pipelined commits.
		u.pipelined = false
	}
	return nil
}

// inOneLog reports whether a transaction needs no two-phase commit.
func (h *Host) inOneLog(txn *logentry.Txn) bool {
	return h.raft == nil || h.raft.commonGroup(txn) != nil
}
