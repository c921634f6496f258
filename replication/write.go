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

// newDraft begins a transaction of a caller's writes.
func (h *Host) newDraft(id base.RequestID) *inflight.Draft {
	d := h.drafts.Get().(*inflight.Draft)
	d.Begin(id)
	return d
}

// recycle keeps the memory of a draft for the next one. REQUIRES: Propose has returned no error, or the log may still use it.
func (h *Host) recycle(d *inflight.Draft) {
	if d.End() {
		h.drafts.Put(d)
	}
}

// propose has the log decide a transaction. If the outcome is unknown, the error has an id that
// Outcome accepts.
func (h *Host) propose(ctx context.Context, txn *logentry.Txn) error {
	if txn.IsNew() {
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
	if h.Near != nil && err == nil { // after an error the log may still use txn, and nobody has been told of it
		h.Own.Record(txn)
		for i := range txn.Parts {
			for j := range txn.Parts[i].Command.Writes {
				h.Wrote(txn.Parts[i].Command.Writes[j].Key)
			}
		}
	}
	return h.unknownOutcomes.Name(txn, err)
}

// Write applies one write and returns its new, or the removed, version.
func (h *Host) Write(ctx context.Context, w *base.Write, id base.RequestID) (base.Version, error) {
	_, version, err := h.Add(ctx, w, id)
	return version, err
}

// Add is Write that also returns the sum of a WriteAdd; with ErrBounds that is the number as it is.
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
		// An item that a write had found has expired, perhaps only by the clock of another shard so far.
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

// maxParallelWrites is how many writes of IndependentWrites wait in the log at a time: enough to
// share fsyncs, few enough to leave room for other callers. It is at most half of MaxInFlight, or
// they would be refused because of one another.
const maxParallelWrites = 64

// IndependentWrites applies each write by itself; results[i].Err is its error. Without a deadline, the writes to a
// group are given up once one of them has waited in vain: each would wait as long again.
func (h *Host) IndependentWrites(ctx context.Context, writes []base.Write) []base.Result {
	results := make([]base.Result, len(writes))
	_, bounded := ctx.Deadline()
	patience := min(time.Duration(h.cfg.CallTimeout), requestTimeout)
	var stuck sync.Map // of groups; a node without peers has one log
	var workers errgroup.Group
	workers.SetLimit(h.parallel(maxParallelWrites))
	for i := range writes {
		workers.Go(func() error {
			r, group, began := &results[i], base.GroupID(0), time.Now()
			if r.Key = writes[i].Key; h.raft != nil {
				group = h.GroupOf(h.ShardOf(r.Key))
			}
			if _, found := stuck.Load(group); found {
				r.Err = fmt.Errorf("%w: the write was not attempted because another write to the same replicas timed out after %v", base.ErrUnavailable, patience)
				return nil
			}
			r.Sum, r.Version, r.Err = h.Add(ctx, &writes[i], base.RequestID{})
			if !bounded && patience > 0 && time.Since(began) >= patience && (errors.Is(r.Err, base.ErrUnavailable) || errors.Is(r.Err, base.ErrIndeterminate)) {
				stuck.Store(group, true)
			}
			return nil
		})
	}
	_ = workers.Wait()
	return results
}

// Barrier returns once everything that was proposed before it is decided and as durable as was
// promised. It writes nothing, so its outcome is never unknown.
func (h *Host) Barrier(ctx context.Context) error {
	err := h.log.Propose(ctx, new(logentry.Txn))
	switch {
	case err == nil || !errors.Is(err, base.ErrIndeterminate):
		return err
	case ctx.Err() != nil:
		return base.GivenUp(ctx)
	}
	return fmt.Errorf("%w: %v", base.ErrUnavailable, err)
}

// parallel returns how many commands one call may have under way, so that they are not refused because of one another.
func (h *Host) parallel(most int) int { return min(most, max(h.cfg.MaxInFlight/2, 1)) }
