package indexes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// DefaultPace is the fraction of the time in which a job works. It pauses for the rest, so concurrent writers keep most of
	// their throughput.
	DefaultPace = 0.15
	// maxPause bounds the pause after a step. A long step may have been waiting for an election instead of working.
	maxPause = 5 * time.Second

	// maxFailures is the number of consecutive failures of a step after which the job gives up. Each can take as long as a call's
	// timeout.
	maxFailures     = 8
	firstRetryDelay = 50 * time.Millisecond
	maxRetryDelay   = 2 * time.Second
)

// Options configure the calls that run many transactions.
type Options struct {
	OnProgress func(Progress) // may be nil
	Pace       float64        // the fraction of the time spent working; above 0 and at most 1
	CheckOnly  bool           // Repair writes nothing
	Resume     bool           // Repair starts at its checkpoint; Build always does
	Only       []string       // the indexes that Build or Repair works on; nil for all
}

func (o *Options) selects(index string) bool { return o.Only == nil || slices.Contains(o.Only, index) }

// selected returns those of ids whose indexes in r are selected by Only.
func (o *Options) selected(r *record, ids []indexID) (selected []indexID) {
	for _, index := range r.indexes {
		if o.selects(index.name) && slices.Contains(ids, index.id) {
			selected = append(selected, index.id)
		}
	}
	return selected
}

func (o *Options) report(p Progress) {
	if o.OnProgress != nil {
		o.OnProgress(p)
	}
}

// pause waits in proportion to the time worked since began, according to Pace.
func (o *Options) pause(ctx context.Context, began time.Time) {
	if o.Pace < 1 {
		pauseAtPace(ctx, time.Since(began), o.Pace)
	}
}

// job is the state of one call of Build or Repair. It walks a range in small transactions, called steps, which are safe to repeat.
type job[T any] struct {
	*Table[T]
	store       Store
	opts        Options
	name        string    // buildJob or repairJob
	targets     []indexID // the indexes that the job works on
	guarded     bool      // the table was guarded when the job began, so finishing it verifies the indexes in targets
	size        stepSize
	listingKeys int

	began    base.Version // keys with later versions were written during the job
	after    base.Key     // the last key that was listed and handled
	horizon  base.Version // the latest time by which the job may have treated rows as expired
	progress Progress
	problems Problems
}

// step handles a prefix of keys, at least one, in a transaction.
type step[T any] func(tx *Tx, b *binding[T], keys []base.Key) (stepResult, error)

type stepResult struct {
	keys     int // how many keys the step has handled
	progress Progress
	problems Problems
}

// start initializes the job for those of the indexes targets that its options select. With resume, it loads their checkpoint and
// returns the key to resume after. The zero key means the beginning.
func (j *job[T]) start(tx *Tx, r *record, targets []indexID, resume bool) (after base.Key, _ error) {
	j.targets = j.opts.selected(r, targets)
	j.guarded = r.guarded()
	j.size = newStepSize(tx.Limits())
	j.listingKeys = min(maxListingKeys, 2*tx.Limits().MaxBatchOps)
	j.progress = Progress{}
	j.began = tx.Now()
	j.horizon = j.began
	if !resume {
		return base.Key{}, nil
	}
	item, err := get(tx, j.checkpointKey(j.name))
	saved, found := decodeCheckpoints(item.Value).earliest(j.targets, j.entries())
	if err != nil || !found {
		return base.Key{}, err
	}
	j.progress = saved.progress
	j.horizon = max(j.horizon, saved.horizon)
	j.after = saved.after
	return saved.after, nil
}

// open reads the record in a transaction of the job, and fails if one of the job's indexes was dropped or suspended.
func (j *job[T]) open(tx *Tx) (*binding[T], error) {
	j.horizon = max(j.horizon, tx.Now())
	tx.IgnoreUse()
	b, err := j.readRecord(tx)
	if err != nil {
		return nil, err
	}
	if b != nil && b.mismatch != nil {
		return nil, b.mismatch
	}
	if b == nil || len(j.targetsIn(b)) < len(j.targets) {
		return nil, fmt.Errorf("%w: an index of table %q was suspended or dropped during the %s", base.ErrIndexNotReady, j.Name, j.name)
	}
	return b, nil
}

func (j *job[T]) targetsIn(b *binding[T]) []liveIndex[T] {
	return slices.DeleteFunc(slices.Clone(b.live), func(index liveIndex[T]) bool { return !slices.Contains(j.targets, index.listed.id) })
}

// transact runs a transaction of the job, and retries it after temporary errors.
func (j *job[T]) transact(ctx context.Context, fn func(*Tx, *binding[T]) error) error {
	run := j.store.Update
	if j.opts.CheckOnly {
		run = j.store.View
	}
	return retry(ctx, func() error {
		return run(ctx, func(tx *Tx) error {
			b, err := j.open(tx)
			if err != nil {
				return err
			}
			return fn(tx, b)
		})
	})
}

// retry repeats call while it fails with a temporary error or an unknown outcome, up to maxFailures times. call must be idempotent.
func retry(ctx context.Context, call func() error) error {
	for failures := 1; ; failures++ {
		err := call()
		temporary := base.Retryable(err) || errors.Is(err, base.ErrIndeterminate)
		needsOperator := errors.Is(err, base.ErrStandby) || errors.Is(err, base.ErrIndexNotReady)
		if !temporary || needsOperator || failures == maxFailures || ctx.Err() != nil {
			return err
		}
		backoff.Sleep(ctx, backoff.EqualJitter(backoff.Delay(firstRetryDelay, maxRetryDelay, failures-1)))
	}
}

// advance runs one step on the first keys of todo, and removes the handled keys from it.
func (j *job[T]) advance(ctx context.Context, todo *backlog, do step[T]) error {
	var result stepResult
	runs := 0
	err := j.transact(ctx, func(tx *Tx, b *binding[T]) (err error) {
		if runs > 0 {
			j.size.shrink()
		}
		runs++
		result, err = do(tx, b, todo.head(j.size.keys))
		return err
	})
	if err != nil {
		return err
	}
	j.size.grow(result.keys)
	todo.drop(result.keys)
	j.progress.add(result.progress)
	j.problems.merge(result.problems)
	j.opts.report(j.progress)
	return nil
}

func pauseAtPace(ctx context.Context, worked time.Duration, pace float64) {
	idle := float64(worked) * (1 - pace) / pace
	backoff.Sleep(ctx, time.Duration(min(idle, float64(maxPause))))
}

// save stores a checkpoint. It stores none once a problem has been found, so that a resumed job reports the problem again.
func (j *job[T]) save(ctx context.Context) error {
	if j.opts.CheckOnly || j.problems.Count > 0 {
		return nil
	}
	return j.transact(ctx, func(tx *Tx, b *binding[T]) error {
		saved := checkpoint{indexes: j.targets, after: j.after, horizon: j.horizon, progress: j.progress}
		if b.guarded() && !j.guarded { // the guard was set during the job, so earlier rows may have changed unnoticed
			saved.after = base.Key{}
			saved.progress = Progress{}
		}
		put, err := j.replaceCheckpoint(tx, b, saved)
		if err != nil {
			return err
		}
		return tx.Write(put)
	})
}

// replaceCheckpoint returns the write that replaces the checkpoint of the job's indexes with own, or removes it if own is empty. The
// checkpoints of other indexes are kept.
func (j *job[T]) replaceCheckpoint(tx *Tx, b *binding[T], own ...checkpoint) (base.Write, error) {
	stored, err := get(tx, j.checkpointKey(j.name))
	if err != nil {
		return base.Write{}, err
	}
	all := checkpoints(own)
	if canGuard(tx) {
		others := slices.DeleteFunc(b.ids(building, ready), func(id indexID) bool { return slices.Contains(j.targets, id) })
		all = append(all, decodeCheckpoints(stored.Value).only(others)...)
	}
	if len(all) == 0 {
		return deletion(stored.Key), nil
	}
	return base.Write{Kind: base.WritePut, Key: stored.Key, Value: all.encode()}, nil
}
