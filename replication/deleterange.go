package replication

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// fewKeys is up to how many keys are deleted one by one: reads near them have to step over each deleted range.
	fewKeys = 256
	// maxParallelDeletes is how many shards delete their part of a range at a time.
	maxParallelDeletes = 8
)

// DeleteRange removes all keys of a range: those of one shard at once. If only some shards have done so, the error is
// base.ErrIndeterminate, whatever has stopped the others.
func (h *Host) DeleteRange(ctx context.Context, r base.Range, id base.RequestID) error {
	shards := h.ShardsIn(r)
	if len(shards) > 1 && !id.IsZero() {
		return inflight.NotApplied(fmt.Errorf("%w: a request id fits the keys of a single primary", base.ErrInvalid))
	}
	if len(shards) == 1 && id.IsZero() {
		if done, err := h.deleteFew(ctx, r); done || err != nil {
			return err
		}
	}
	var all errgroup.Group
	all.SetLimit(maxParallelDeletes)
	var failed, touched atomic.Bool // touched: a shard has deleted its keys, or may have
	for _, shard := range shards {
		all.Go(func() error {
			if failed.Load() { // each further shard might wait for a timeout of its own
				return nil
			}
			err := h.deleteOnShard(ctx, shard, r, id)
			failed.CompareAndSwap(false, err != nil)
			touched.CompareAndSwap(false, err == nil || errors.Is(err, base.ErrIndeterminate))
			return err
		})
	}
	err := all.Wait()
	h.WroteRange(r)
	if err != nil && len(shards) > 1 && touched.Load() {
		return inflight.Indeterminate(fmt.Errorf("some keys of the range may be left; repeat the call: %w", err))
	}
	return err
}

// deleteOnShard removes the keys that one shard has of a range.
func (h *Host) deleteOnShard(ctx context.Context, shard base.ShardID, r base.Range, id base.RequestID) error {
	txn := &logentry.Txn{Request: id, Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{
		Step: logentry.Step{Kind: logentry.StepDeleteRange}, Range: r,
	}}}}
	if !id.IsZero() {
		txn.Digest = kvfsm.DigestRange(r)
	}
	if err := h.propose(ctx, txn); err != nil {
		return err
	}
	return inflight.Refusal(&txn.Result, func(int) *base.Write { return nil })
}

// DeleteRange removes the keys of a range one by one, at most so many.
func (tx *Tx) DeleteRange(r base.Range, most int) error {
	if tx.readOnly {
		return errReadOnly
	}
	var keys []base.Key
	for item, err := range tx.RangeScan(r, base.ReadOptions{KeysOnly: true, Limit: most + 1}) {
		if err != nil {
			return err
		}
		keys = append(keys, item.Key)
	}
	if len(keys) > most {
		return errManyKeys
	}
	for _, key := range keys {
		if err := tx.Write(base.Write{Kind: base.WriteDelete, Key: key}); err != nil {
			return err
		}
	}
	return nil
}

// errManyKeys says that a range has more keys than a transaction may delete.
var errManyKeys = fmt.Errorf("%w: the range has more keys than a transaction may write", base.ErrTooLarge)

// deleteFew removes the keys of a range one by one, in a transaction, and reports whether it has.
func (h *Host) deleteFew(ctx context.Context, r base.Range) (done bool, _ error) {
	limits := base.DefaultLimits()
	limits.MaxBatchBytes = base.HardMaxBatchBytes
	_, err := h.Update(ctx, limits, base.TxOptions{MaxAttempts: 2}, func(tx *Tx) error {
		return tx.DeleteRange(r, fewKeys)
	})
	if errors.Is(err, errManyKeys) || errors.Is(err, base.ErrConflict) {
		return false, nil
	}
	return err == nil, err
}
