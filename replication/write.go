package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// newDraft returns a pooled draft, in which a caller's writes are assembled into a transaction.
func (h *Host) newDraft(id base.RequestID) *inflight.Draft {
	d := h.drafts.Get().(*inflight.Draft)
	d.Begin(id)
	return d
}

// recycle returns a draft to the pool. REQUIRES: Propose has succeeded. After an error, the log may still use the draft.
func (h *Host) recycle(d *inflight.Draft) {
	if d.End() {
		h.drafts.Put(d)
	}
}

// propose submits a transaction to the log and waits for the decision. If the outcome is unknown, the error has a request ID
// that Outcome accepts.
func (h *Host) propose(ctx context.Context, txn *logentry.Txn) error {
	if txn.ExceedsVersion1() {
		if err := h.raiseFormat(ctx, txn); err != nil {
			return inflight.NotApplied(err)
		}
	}
	if !txn.Request.IsZero() {
		if err := h.admitRequest(ctx, txn); err != nil {
			return err
		}
	}
	if h.Evictor.Active() {
		if err := h.throttle(ctx, txn); err != nil {
			return inflight.NotApplied(err)
		}
	}
	err := h.log.Propose(ctx, txn)
	if h.Near != nil && err == nil { // after an error, the log may still use txn, and no write was acknowledged
		h.Own.Record(txn)
		for i := range txn.Parts {
			for j := range txn.Parts[i].Command.Writes {
				h.Wrote(txn.Parts[i].Command.Writes[j].Key)
			}
		}
	}
	return h.unknownOutcomes.AssignID(txn, err)
}

// Write applies one write. It returns the key's new version or, for a delete, the version that was removed.
func (h *Host) Write(ctx context.Context, w *base.Write, id base.RequestID) (base.Version, error) {
	_, version, err := h.Add(ctx, w, id)
	return version, err
}

// Add is like Write, but also returns the sum of a WriteAdd. With ErrBounds, sum is the unchanged stored number.
func (h *Host) Add(ctx context.Context, w *base.Write, id base.RequestID) (sum int64, version base.Version, _ error) {
	d := h.newDraft(id)
	d.One(w, h.ShardOf(w.Key))
	if err := h.propose(ctx, &d.Txn); err != nil {
		return 0, 0, err
	}
	res := &d.Txn.Result
	err := inflight.Refusal(res, func(int) *base.Write { return w })
	if err == nil {
		version = res.Versions[0]
	}
	if len(res.Sums) > 0 {
		sum = res.Sums[0].Number
	}
	h.recycle(d)
	return sum, version, err
}

// MultiWrite applies all writes or none. The results are in the order of the writes, also if a
// condition failed.
func (h *Host) MultiWrite(ctx context.Context, writes []base.Write, id base.RequestID) ([]base.Result, error) {
	if err := h.admission.Check(ctx); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		d := h.newDraft(id)
		d.Many(writes, len(h.Shards), h.ShardOf)
		results, err := h.proposeDraft(ctx, d, writes)
		retry := errors.Is(err, base.ErrConflict) && !errors.Is(err, base.ErrWouldWait)
		if attempt == defaultAttempts || !retry {
			return results, err
		}
		// An item that a write depends on expired before the decision, though perhaps only by another shard's clock so far.
		if err := inflight.Backoff(ctx, attempt); err != nil {
			return nil, err
		}
	}
}

// proposeDraft proposes a draft of writes.
func (h *Host) proposeDraft(ctx context.Context, d *inflight.Draft, writes []base.Write) ([]base.Result, error) {
	if err := h.propose(ctx, &d.Txn); err != nil {
		return nil, err
	}
	err := inflight.Refusal(&d.Txn.Result, func(i int) *base.Write { return &writes[i] })
	results := inflight.Results(&d.Txn.Result, writes, err)
	h.recycle(d)
	return results, err
}

// maxParallelWrites bounds the writes of one IndependentWrites call that wait in the log concurrently. It is enough to share
// fsyncs, and leaves room for other callers. Host.parallel lowers it to half of MaxInFlight, so that the call does not overload
// the node by itself.
const maxParallelWrites = 64

// IndependentWrites applies each write separately, and returns its error in results[i].Err. If ctx has no deadline and a write
// times out, the remaining writes to the same group are not attempted, because each would wait for the same timeout.
func (h *Host) IndependentWrites(ctx context.Context, writes []base.Write) []base.Result {
	results := make([]base.Result, len(writes))
	_, bounded := ctx.Deadline()
	timeout := min(time.Duration(h.cfg.CallTimeout), requestTimeout)
	var stuck sync.Map // groups in which a write has timed out; a standalone node counts as one group
	var workers errgroup.Group
	workers.SetLimit(h.parallel(maxParallelWrites))
	for i := range writes {
		workers.Go(func() error {
			r, group, began := &results[i], base.GroupID(0), time.Now()
			if r.Key = writes[i].Key; h.raft != nil {
				group = h.GroupOf(h.ShardOf(r.Key))
			}
			if _, found := stuck.Load(group); found {
				r.Err = fmt.Errorf("%w: the write was not attempted because another write to the same replicas timed out after %v", base.ErrUnavailable, timeout)
				return nil
			}
			r.Sum, r.Version, r.Err = h.Add(ctx, &writes[i], base.RequestID{})
			if !bounded && timeout > 0 && time.Since(began) >= timeout && (errors.Is(r.Err, base.ErrUnavailable) || errors.Is(r.Err, base.ErrIndeterminate)) {
				stuck.Store(group, true)
			}
			return nil
		})
	}
	_ = workers.Wait()
	return results
}

// Barrier returns once everything that was proposed before it is decided with the configured durability. It writes nothing, so
// its error is never ErrIndeterminate.
func (h *Host) Barrier(ctx context.Context) error {
	err := h.log.Propose(ctx, new(logentry.Txn))
	switch {
	case err == nil || !errors.Is(err, base.ErrIndeterminate):
		return err
	case ctx.Err() != nil:
		return base.ContextEndedError(ctx)
	}
	return fmt.Errorf("%w: %v", base.ErrUnavailable, err)
}

// parallel returns how many commands one call may have in flight: at most limit, and few enough that the call does not trigger
// admission control by itself.
func (h *Host) parallel(limit int) int { return min(limit, max(h.cfg.MaxInFlight/2, 1)) }
