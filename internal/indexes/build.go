package indexes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// maxClockLead bounds how long a finished build waits for the other clocks. Nodes raise an alert at a far smaller offset.
const maxClockLead = time.Minute

// Build lists the declared indexes that the record lacks or has suspended, indexes the existing rows, and marks the indexes ready.
// It also verifies those that are older than the table's guard.
func (t *Table[T]) Build(ctx context.Context, store Store, opts Options) error {
	j := &job[T]{Table: t, store: store, opts: opts, name: buildJob}
	var after base.Key
	err := store.Update(ctx, func(tx *Tx) error {
		r, err := t.listDeclared(tx, &opts)
		if err == nil {
			after, err = j.start(tx, r, r.incomplete(), true)
		}
		return err
	})
	if err != nil || len(j.targets) == 0 {
		return err
	}
	if err := j.walk(ctx, t.Range().After(after, false), t.SecondaryPrefix, j.indexRows); err != nil {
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
// wait. It writes the checkpoint's key, so its own version is higher.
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
	r := j.verified(tx, b)
	for i := range r.indexes {
		if index := &r.indexes[i]; slices.Contains(j.targets, index.id) {
			index.state = ready
			index.rebuilt = false
		}
	}
	done, err := j.replaceCheckpoint(tx, b)
	if err != nil {
		return 0, err
	}
	return 0, j.storeRecord(tx, b.record, r, done)
}

// verified returns a copy of the record for the end of a job that has found all entries of its targets in place.
func (j *job[T]) verified(tx *Tx, b *binding[T]) *record {
	r := b.edited(canGuard(tx))
	for i := range r.indexes {
		if j.guarded && slices.Contains(j.targets, r.indexes[i].id) {
			r.indexes[i].unverified = false
		}
	}
	return r
}

// incomplete returns the IDs of the indexes that a build has to walk.
func (r *record) incomplete() (ids []indexID) {
	for _, index := range r.indexes {
		if index.state == building || index.unverified {
			ids = append(ids, index.id)
		}
	}
	return ids
}

// listDeclared makes writers maintain the declared indexes that are selected, and returns the new record.
func (t *Table[T]) listDeclared(tx *Tx, opts *Options) (*record, error) {
	b, err := t.readRecord(tx)
	if err != nil {
		return nil, err
	}
	if b == nil {
		return t.listFirst(tx, opts)
	}
	if b.mismatch != nil { // otherwise no program might declare all listed indexes, and none could write
		return nil, b.mismatch
	}
	r := b.edited(canGuard(tx))
	for i := range r.indexes {
		if index := &r.indexes[i]; index.state == suspended && opts.selects(index.name) {
			index.state = building
			index.rebuilt = true
		}
	}
	var notes []base.Write
	for _, index := range b.unlisted {
		if !opts.selects(index.Name) {
			continue
		}
		r.list(listedIndex{name: index.Name, unique: index.Unique, state: building})
		if r.layout == guardedLayout && len(notes) < maxNotesPerTx(tx) {
			notes = append(notes, deletion(t.declarationKey(index.Name)))
		}
	}
	if len(r.indexes) > maxListed {
		return nil, errTooManyListed(t.Name)
	}
	if bytes.Equal(r.encode(), b.encoded) {
		return r, nil
	}
	return r, t.storeRecord(tx, b.record, r, notes...)
}

// maxNotesPerTx leaves room for the record and the checkpoints. Further notes expire by themselves.
func maxNotesPerTx(tx *Tx) int { return tx.Limits().MaxBatchOps - 3 }

// listFirst is listDeclared for a table without a record. Unless the schema says that its rows come from a plain table, their
// unique values were enforced where they were exported, and stay so during the build.
func (t *Table[T]) listFirst(tx *Tx, opts *Options) (*record, error) {
	r, err := t.firstRecord(tx)
	if err != nil {
		return nil, err
	}
	empty, err := t.isEmpty(tx)
	if err != nil && !errors.Is(err, errManyForeignKeys) {
		return nil, err
	}
	imported := r.layout == guardedLayout && !t.BuildLater
	for _, declared := range t.Indexes {
		index := listedIndex{name: declared.Name, unique: declared.Unique, state: ready}
		switch {
		case empty:
		case opts.selects(declared.Name):
			index.state = building
			index.rebuilt = imported
		case imported:
			index.state = suspended
		default:
			continue
		}
		r.list(index)
	}
	return r, t.storeRecord(tx, nil, r)
}

func errTooManyListed(table string) error {
	return fmt.Errorf("%w: table %q has too many indexes that were dropped only in part; call Drop for them again", base.ErrTooLarge, table)
}
