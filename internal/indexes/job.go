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
	// DefaultPace is the share of the time in which a job works. It leaves concurrent writers most of their rate.
	DefaultPace = 0.15
	// maxPause bounds the pause after a step, which may have waited for an election instead of working.
	maxPause = 5 * time.Second

	// maxFailures is how often a step fails in a row before the job gives up. Each failure can take a call's timeout.
	maxFailures     = 8
	firstRetryDelay = 50 * time.Millisecond
	maxRetryDelay   = 2 * time.Second
)

// Options configure the calls that run many transactions.
type Options struct {
	OnProgress func(Progress) // may be nil
	Pace       float64        // above 0 and at most 1
	CheckOnly  bool           // Repair writes nothing
	Resume     bool           // Repair starts at its checkpoint; Build always does
	Only       []string       // the indexes of Build or Repair; nil for all
}

func (o *Options) selects(index string) bool { return o.Only == nil || slices.Contains(o.Only, index) }

// selected returns those of some IDs that belong to the selected indexes of a record.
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

// pause waits in proportion to the work since began.
func (o *Options) pause(ctx context.Context, began time.Time) {
	if o.Pace < 1 {
		pauseAtPace(ctx, time.Since(began), o.Pace)
	}
}

// job is one call of Build or Repair. It walks a range in small transactions, each of which can be repeated.
type job[T any] struct {
	*Table[T]
	store       Store
	opts        Options
	name        string
	targets     []indexID
	guarded     bool // the table had its guard when the job began, so the job verifies its targets
	size        stepSize
	listingKeys int

	began    base.Version // keys with later versions were written during the job
	after    base.Key     // the last key that was listed and handled
	horizon  base.Version // the latest time by which the job has judged rows to be expired
	progress Progress
	problems Problems
}

// step handles the first keys of a list in a transaction, and at least one of them.
type step[T any] func(tx *Tx, b *binding[T], keys []base.Key) (stepResult, error)

type stepResult struct {
	keys     int // how many it has handled
	progress Progress
	problems Problems
}

// start sets the indexes that the job works on. It returns the position that the job resumes after, which may be zero.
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

// transact runs a transaction of the job, until it succeeds or fails for good.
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

// retry repeats a call that may be applied twice, while its errors are temporary.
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

// advance runs one step on the start of a backlog.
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

// save stores a checkpoint. None lies beyond a problem, so that a resumed job reports that again.
func (j *job[T]) save(ctx context.Context) error {
	if j.opts.CheckOnly || j.problems.Count > 0 {
		return nil
	}
	return j.transact(ctx, func(tx *Tx, b *binding[T]) error {
		saved := checkpoint{indexes: j.targets, after: j.after, horizon: j.horizon, progress: j.progress}
		if b.guarded() && !j.guarded { // the rows before the position may have changed until the guard was set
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

// replaceCheckpoint returns the write that replaces or removes the checkpoint of the job's indexes, and keeps those of others.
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
