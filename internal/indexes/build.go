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

// maxClockLead bounds how long a finished build waits for commit versions to catch up with its node's clock. Nodes raise an alert
// at a far smaller clock offset.
const maxClockLead = time.Minute

// Build builds the declared indexes that are suspended or not yet in the table's record. It adds them to the record, indexes the
// existing rows, and marks the indexes ready. It also verifies the indexes that are older than the table's guard (see
// listedIndex.unverified).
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

// finishBuild marks the indexes ready, at a version that is not before job.horizon. The walk has skipped rows that had expired by this
// node's clock, which may be ahead. Any reader that sees the indexes as ready must see those rows as expired too.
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

// markReady marks the job's indexes ready if the version of the stored checkpoint has reached horizon, and otherwise returns how
// long to wait. It also writes the checkpoint's key, which guarantees that its own commit version is higher.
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

// verified returns a copy of the record in which the job's indexes are marked as verified, if the table was guarded when the job
// began. It is for a job that has finished without problems.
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

// listDeclared adds the declared indexes that opts selects to the record as building, so that writers maintain them. It returns the
// new record.
func (t *Table[T]) listDeclared(tx *Tx, opts *Options) (*record, error) {
	b, err := t.readRecord(tx)
	if err != nil {
		return nil, err
	}
	if b == nil {
		return t.listFirst(tx, opts)
	}
	if b.mismatch != nil { // adding more could leave no program that declares all listed indexes, so none could write
		return nil, b.mismatch
	}
	r := b.edited(canGuard(tx))
	for i := range r.indexes {
		if index := &r.indexes[i]; index.state == suspended && opts.selects(index.name) {
			index.state = building
			index.rebuilt = true
		}
	}
	var deletions []base.Write
	for _, index := range b.unlisted {
		if !opts.selects(index.Name) {
			continue
		}
		r.list(listedIndex{name: index.Name, unique: index.Unique, state: building})
		if r.layout == guardedLayout && len(deletions) < maxDeclarationsPerTx(tx) {
			deletions = append(deletions, deletion(t.declarationKey(index.Name)))
		}
	}
	if len(r.indexes) > maxListed {
		return nil, errTooManyListed(t.Name)
	}
	if bytes.Equal(r.encode(), b.encoded) {
		return r, nil
	}
	return r, t.storeRecord(tx, b.record, r, deletions...)
}

// maxDeclarationsPerTx returns how many declarations one transaction may delete, leaving room for the record and both checkpoints. Any
// further declarations expire by themselves.
func maxDeclarationsPerTx(tx *Tx) int { return tx.Limits().MaxBatchOps - 3 }

// listFirst is like listDeclared, for a table without a record. Unless Schema.BuildLater says that the rows come from a plain
// table, it assumes that they were imported from a table that enforced their unique values. The indexes then keep those values
// unique during the build, by refusing new ones.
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
