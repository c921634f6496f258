package indexes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
)

const (
	// DefaultPace is the share of the time in which a job works. It leaves concurrent writers most of their rate.
	DefaultPace = 0.15
	// maxPause bounds the pause after a step, which may have waited for an election instead of working.
	maxPause = 5 * time.Second

	// maxStepKeys bounds the keys of one transaction, during whose commit other writes wait.
	maxStepKeys = 256
	// maxListingKeys bounds the keys between two checkpoints. Each listing seeks in every shard.
	maxListingKeys = 4096

	// maxFailures is how often a step fails in a row before the job gives up. Each failure can take a call's timeout.
	maxFailures     = 8
	firstRetryDelay = 50 * time.Millisecond
	maxRetryDelay   = 2 * time.Second
)

// Options configure Build and Repair.
type Options struct {
	OnProgress func(Progress) // may be nil
	Pace       float64        // above 0 and at most 1
	CheckOnly  bool           // Repair writes nothing
	Resume     bool           // Repair starts at its checkpoint; Build always does
}

// job is one call of Build or Repair. It walks a range in small transactions, each of which can be repeated.
type job[T any] struct {
	*Table[T]
	store       Store
	opts        Options
	name        string
	targets     []indexID
	maxKeys     int // of a step
	keys        int // of the next step
	listingKeys int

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
func (j *job[T]) start(tx *Tx, targets []indexID, resume bool) (after base.Key, _ error) {
	j.targets = targets
	j.maxKeys = min(maxStepKeys, tx.Limits().MaxBatchOps)
	j.keys = j.maxKeys
	j.listingKeys = min(maxListingKeys, 2*tx.Limits().MaxBatchOps)
	j.progress = Progress{}
	j.horizon = tx.Now()
	if !resume {
		return base.Key{}, nil
	}
	item, err := get(tx, j.checkpointKey(j.name))
	saved := decodeCheckpoint(item.Value)
	if err != nil || !saved.covers(targets) {
		return base.Key{}, err
	}
	j.progress = saved.progress
	j.horizon = max(j.horizon, saved.horizon)
	j.after = saved.after
	return saved.after, nil
}

// open reads the record in a transaction of the job, and fails if one of the job's indexes was dropped.
func (j *job[T]) open(tx *Tx) (*binding[T], error) {
	j.horizon = max(j.horizon, tx.Now())
	b, err := j.readRecord(tx)
	if err != nil {
		return nil, err
	}
	if b != nil && b.mismatch != nil {
		return nil, b.mismatch
	}
	if b == nil || len(j.targetsIn(b)) < len(j.targets) {
		return nil, fmt.Errorf("%w: an index of table %q was dropped during the %s", base.ErrIndexNotReady, j.Name, j.name)
	}
	return b, nil
}

func (j *job[T]) targetsIn(b *binding[T]) []liveIndex[T] {
	return slices.DeleteFunc(slices.Clone(b.live), func(index liveIndex[T]) bool { return !slices.Contains(j.targets, index.id) })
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

// listing is the next keys of a walk. They are read outside the transactions, so that inserts cause no conflicts. Writers index
// the rows that it misses, because the indexes were listed before it began.
type listing struct {
	keys     []base.Key
	sizes    []int    // of their values
	last     base.Key // including those that were not wanted
	complete bool
}

func (j *job[T]) list(ctx context.Context, r base.Range, wanted func(base.Key) bool) (l listing, _ error) {
	seen := 0
	for item, err := range j.store.Scan(ctx, r) {
		if err != nil {
			return l, err
		}
		if wanted(item.Key) {
			l.keys = append(l.keys, item.Key)
			l.sizes = append(l.sizes, len(item.Value))
		}
		l.last = item.Key
		seen++
		if seen == j.listingKeys {
			return l, nil
		}
	}
	l.complete = true
	return l, nil
}

// head returns up to n keys from the start, whose values fit a page.
func (l *listing) head(n int) []base.Key {
	bytes := 0
	for i, size := range l.sizes {
		if i == n || bytes >= pageBytes {
			return l.keys[:i]
		}
		bytes += size
	}
	return l.keys
}

func (l *listing) drop(n int) {
	l.keys = l.keys[n:]
	l.sizes = l.sizes[n:]
}

// walk runs steps for the wanted keys of a range, and saves a checkpoint after each listing.
func (j *job[T]) walk(ctx context.Context, r base.Range, wanted func(base.Key) bool, do step[T]) error {
	for {
		var l listing
		began := time.Now()
		err := retry(ctx, func() (err error) {
			l, err = j.list(ctx, r, wanted)
			return err
		})
		for err == nil && len(l.keys) > 0 {
			j.pause(ctx, began)
			began = time.Now()
			err = j.advance(ctx, &l, do)
		}
		if err != nil {
			return err
		}
		j.after = cmp.Or(l.last, j.after)
		if l.complete {
			return nil
		}
		if err := j.save(ctx); err != nil {
			return err
		}
		j.pause(ctx, began)
		r = r.After(l.last, false)
	}
}

// advance runs one step on the start of a listing. Steps shrink when they conflict with writers, and grow while they do not.
func (j *job[T]) advance(ctx context.Context, l *listing, do step[T]) error {
	var result stepResult
	runs := 0
	err := j.transact(ctx, func(tx *Tx, b *binding[T]) (err error) {
		if runs > 0 {
			j.keys = max(j.keys/2, 1)
		}
		runs++
		result, err = do(tx, b, l.head(j.keys))
		return err
	})
	if err != nil {
		return err
	}
	j.keys = min(result.keys+result.keys/2+1, j.maxKeys)
	l.drop(result.keys)
	j.progress.add(result.progress)
	j.problems.merge(result.problems)
	if j.opts.OnProgress != nil {
		j.opts.OnProgress(j.progress)
	}
	return nil
}

// pause waits in proportion to the work since began.
func (j *job[T]) pause(ctx context.Context, began time.Time) {
	if j.opts.Pace < 1 {
		idle := float64(time.Since(began)) * (1 - j.opts.Pace) / j.opts.Pace
		backoff.Sleep(ctx, time.Duration(min(idle, float64(maxPause))))
	}
}

// save stores a checkpoint. None lies beyond a problem, so that a resumed job reports that again.
func (j *job[T]) save(ctx context.Context) error {
	if j.opts.CheckOnly || j.problems.Count > 0 {
		return nil
	}
	return j.transact(ctx, func(tx *Tx, _ *binding[T]) error {
		saved := checkpoint{indexes: j.targets, after: j.after, horizon: j.horizon, progress: j.progress}
		return tx.WriteAll([]base.Write{{Kind: base.WritePut, Key: j.checkpointKey(j.name), Value: saved.encode()}})
	})
}
