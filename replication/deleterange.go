package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

const (
	// maxPointDeletes is the largest number of keys that are deleted one by one instead of with a range tombstone. Range
	// tombstones slow down nearby reads, which have to step over each of them.
	maxPointDeletes = 256
	// maxParallelDeletes bounds the shards that delete their part of a range concurrently, and maxParallelPrimaries bounds the
	// primaries that are deleted concurrently.
	maxParallelDeletes   = 8
	maxParallelPrimaries = 64
)

// DeleteRange removes all keys of a range. The keys of each primary are removed atomically. If the call fails after it may have
// removed some primaries, the error is base.ErrIndeterminate, regardless of the cause. Reserved keys are kept, unless the range
// names them explicitly.
func (h *Host) DeleteRange(ctx context.Context, r base.Range, id base.RequestID) error {
	if _, single := r.SinglePrimary(); single {
		_, err := h.DeleteInPrimary(ctx, r, id)
		return err
	}
	defer h.WroteRange(r)
	if !id.IsZero() {
		return inflight.NotApplied(fmt.Errorf("%w: a request id requires a range within a single primary", base.ErrInvalid))
	}
	d := &deletion{h: h}
	for _, part := range base.ReservedKeys.Split(r) {
		d.r = part
		err := d.byShard(ctx, h.ShardsIn(part))
		if err == nil && d.watched.Swap(false) {
			err = d.byPrimary(ctx)
		}
		if err != nil && d.touched.Load() {
			return inflight.Indeterminate(fmt.Errorf("some keys in the range may remain; retry the call: %w", err))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deletion is the state of a DeleteRange call that spans several primaries. It starts no further command after an error,
// because each command might wait for its own timeout.
type deletion struct {
	h       *Host
	r       base.Range  // the part that is being deleted
	watched atomic.Bool // a shard has refused the range, see kvfsm.Machine.deleteRange
	touched atomic.Bool // some command has deleted keys, or may have
	failed  atomic.Bool
}

// run executes one command, unless an earlier command has failed.
func (d *deletion) run(command func() error) error {
	if d.failed.Load() {
		return nil
	}
	err := command()
	d.touched.CompareAndSwap(false, err == nil || errors.Is(err, base.ErrIndeterminate))
	d.failed.CompareAndSwap(false, err != nil && !errors.Is(err, base.ErrConflict))
	return err
}

// byShard removes the range with one clearShard call for each shard.
func (d *deletion) byShard(ctx context.Context, shards []base.ShardID) error {
	var all errgroup.Group
	all.SetLimit(d.h.parallel(maxParallelDeletes))
	for _, shard := range shards {
		all.Go(func() error {
			err := d.run(func() error { return d.clearShard(ctx, shard) })
			if errors.Is(err, base.ErrConflict) {
				d.watched.Store(true)
				return nil
			}
			return err
		})
	}
	return all.Wait()
}

// clearShard removes a shard's part of the range. That takes one command, unless applications watch many of its keys.
func (d *deletion) clearShard(ctx context.Context, shard base.ShardID) error {
	for rest := d.r; !d.failed.Load(); {
		res, err := d.h.deleteOnShard(ctx, shard, rest, base.RequestID{}, 0)
		if err != nil || res.Resume.IsZero() {
			return err
		}
		d.touched.Store(true)
		rest.Start = res.Resume
	}
	return nil
}

// byPrimary removes the primaries that are currently in the range, one command for each. A single scan finds them all, so the
// call terminates however fast other callers add primaries. Only a cluster whose upgrade is not finalized needs this fallback.
func (d *deletion) byPrimary(ctx context.Context) error {
	var all errgroup.Group
	all.SetLimit(d.h.parallel(maxParallelPrimaries))
	last := ""
	for item, err := range d.h.Scan(ctx, d.r, base.ReadOptions{KeysOnly: true}) {
		if err != nil || d.failed.Load() {
			return cmp.Or(all.Wait(), err)
		}
		if item.Key.Primary == last {
			continue
		}
		last = item.Key.Primary
		part := base.Intersection(d.r, base.Primary(last))
		all.Go(func() error {
			return d.run(func() error {
				_, err := d.h.deleteAtomically(ctx, part, base.RequestID{})
				return err
			})
		})
	}
	return all.Wait()
}

// DeleteInPrimary is DeleteRange for a range within one primary. It returns the version of the deletion, which may be 0 if the
// range was empty.
func (h *Host) DeleteInPrimary(ctx context.Context, r base.Range, id base.RequestID) (base.Version, error) {
	defer h.WroteRange(r)
	return h.deleteAtomically(ctx, r, id)
}

// deleteAtomically atomically removes the keys of a range within one primary.
func (h *Host) deleteAtomically(ctx context.Context, r base.Range, id base.RequestID) (base.Version, error) {
	if id.IsZero() {
		version, err := h.deleteKeyByKey(ctx, r)
		if !errors.Is(err, errManyKeys) && !errors.Is(err, base.ErrConflict) {
			return version, err
		}
	}
	res, err := h.deleteOnShard(ctx, h.ShardOf(r.Start), r, id, 0)
	if err != nil {
		return 0, err
	}
	return res.Version, nil
}

// deleteOnShard proposes one command that removes keys of a range. If until is not 0, a finalized cluster refuses the command
// once the shard may have a write with a later version.
func (h *Host) deleteOnShard(ctx context.Context, shard base.ShardID, r base.Range, id base.RequestID, until base.Version) (*logentry.Result, error) {
	step := logentry.Step{Kind: logentry.StepDeleteRange}
	if h.Finalized() {
		step = logentry.Step{Kind: logentry.StepClear, At: until}
	}
	txn := &logentry.Txn{Request: id, Parts: []logentry.Part{{Shard: shard, Command: logentry.Command{Step: step, Range: r}}}}
	if !id.IsZero() {
		txn.Digest = kvfsm.DigestRange(r)
		txn.Home = xxhash.Sum64String(r.Start.Primary)
	}
	if err := h.propose(ctx, txn); err != nil {
		return nil, err
	}
	return &txn.Result, inflight.Refusal(&txn.Result, func(int) *base.Write { return nil })
}

// DeleteRange buffers a delete for each key in a range, and fails if the range has more than maxKeys keys. After an error, it has
// buffered nothing. Reserved keys are kept, unless the range names them explicitly.
func (tx *Tx) DeleteRange(r base.Range, maxKeys int) error {
	if tx.readOnly {
		return errReadOnly
	}
	var deletes []base.Write
	ro, skipped := base.ReadOptions{KeysOnly: true}, base.LeaseKeys.SkippedIn(r)
	if skipped == nil {
		ro.Limit = maxKeys + 1
	}
	for item, err := range tx.RangeScan(r, ro) {
		switch {
		case err != nil:
			return err
		case skipped != nil && skipped(item.Key):
		case len(deletes) == maxKeys:
			return errManyKeys
		default:
			deletes = append(deletes, base.Write{Kind: base.WriteDelete, Key: item.Key})
		}
	}
	err := tx.WriteAll(deletes)
	if err == nil && len(deletes) > 0 { // empty ranges are left out, so the limit on writes also bounds tx.deleted
		tx.deleted = append(tx.deleted, r)
	}
	return err
}

// DeletedRanges returns the number of ranges from which the transaction deletes keys, and the first of them.
func (tx *Tx) DeletedRanges() (first base.Range, count int) {
	if len(tx.deleted) > 0 {
		first = tx.deleted[0]
	}
	return first, len(tx.deleted)
}

// errManyKeys says that a range has more keys than a transaction may delete.
var errManyKeys = fmt.Errorf("%w: the range has more keys than a transaction may write", base.ErrTooLarge)

// deleteKeyByKey removes the keys of a range one by one, in a transaction. It returns errManyKeys if there are more than
// maxPointDeletes.
func (h *Host) deleteKeyByKey(ctx context.Context, r base.Range) (base.Version, error) {
	limits := base.DefaultLimits()
	limits.MaxBatchBytes = base.HardMaxBatchBytes
	return h.Update(ctx, limits, base.TxOptions{MaxAttempts: 2}, func(tx *Tx) error {
		return tx.DeleteRange(r, maxPointDeletes)
	})
}
