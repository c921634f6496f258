package indexes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
)

// maxClockLead bounds how long a finished build waits for the other clocks. Nodes raise an alert at a far smaller offset.
const maxClockLead = time.Minute

// Build lists the declared indexes that the record lacks, indexes the existing rows, and marks the indexes ready.
func (t *Table[T]) Build(ctx context.Context, store Store, opts Options) error {
	j := &job[T]{Table: t, store: store, opts: opts, name: buildJob}
	var after base.Key
	err := store.Update(ctx, func(tx *Tx) error {
		r, err := t.listDeclared(tx)
		if err == nil {
			after, err = j.start(tx, r.ids(building), true)
		}
		return err
	})
	if err != nil || len(j.targets) == 0 {
		return err
	}
	if err := j.walk(ctx, t.Range().After(after, false), t.Has, j.indexRows); err != nil {
		return err
	}
	return j.finishBuild(ctx)
}

// finishBuild marks the indexes ready, at a version that is not before the job's horizon. The walk has skipped rows that had
// expired by this node's clock, which may be ahead. Whoever sees the indexes ready must find those rows expired too.
func (j *job[T]) finishBuild(ctx context.Context) error {
	var horizon base.Version
	for {
		if err := j.save(ctx); err != nil {
			return err
		}
		horizon = cmp.Or(horizon, j.horizon)
		var wait time.Duration
		err := j.transact(ctx, func(tx *Tx, b *binding[T]) (err error) {
			wait, err = j.markReady(tx, b, horizon)
			return err
		})
		if err != nil || wait == 0 {
			return err
		}
		backoff.Sleep(ctx, wait)
	}
}

// markReady marks the job's indexes ready if the checkpoint's version has reached the horizon, and otherwise returns how long to
// wait. It deletes the checkpoint, so its own version is higher.
func (j *job[T]) markReady(tx *Tx, b *binding[T], horizon base.Version) (wait time.Duration, _ error) {
	saved, err := get(tx, j.checkpointKey(buildJob))
	if err != nil {
		return 0, err
	}
	switch ahead := horizon.Time().Sub(saved.Version.Time()); {
	case !saved.Exists(): // a concurrent build has deleted it
		return firstRetryDelay, nil
	case ahead > maxClockLead:
		return 0, fmt.Errorf("%w: the build ran on a node whose clock was %v ahead; correct it, and then Drop the index and Build it again",
			base.ErrIndexNotReady, ahead.Round(time.Second))
	case ahead > 0:
		return ahead, nil
	}
	r := b.clone()
	for i := range r.indexes {
		if slices.Contains(j.targets, r.indexes[i].id) {
			r.indexes[i].state = ready
		}
	}
	return 0, tx.WriteAll([]base.Write{j.putRecord(r), deletion(saved.Key)})
}

// listDeclared makes writers maintain all declared indexes, and returns the new record.
func (t *Table[T]) listDeclared(tx *Tx) (*record, error) {
	b, err := t.readRecord(tx)
	if err != nil {
		return nil, err
	}
	created := b == nil
	if created {
		first, err := t.firstRecord(tx)
		if err != nil {
			return nil, err
		}
		b = t.bind(first, nil)
	}
	if b.mismatch != nil { // otherwise no program might declare all listed indexes, and none could write
		return nil, b.mismatch
	}
	r := b.clone()
	for i := range t.Indexes {
		if index := &t.Indexes[i]; b.find(index) == nil {
			r.list(index.Name, index.Unique, building)
		}
	}
	switch {
	case len(r.indexes) > maxListed:
		return nil, fmt.Errorf("%w: table %q has too many indexes that were dropped only in part; call Drop for them again", base.ErrTooLarge, t.Name)
	case len(r.indexes) == len(b.indexes) && !created:
		return r, nil
	}
	return r, tx.WriteAll([]base.Write{t.putRecord(r)})
}
