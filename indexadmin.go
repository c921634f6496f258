package cache

import (
	"context"
	"fmt"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/callopt"
	"github.com/distributedcache/cache/internal/indexes"
)

// IndexOption configures a call that runs many transactions: [IndexedTable.Build],
// [IndexedTable.Repair], [IndexedTable.UpdateEach] or [IndexedTable.DeleteEach]. See
// [OnIndexProgress], [Pace], [OnlyIndexes], [CheckOnly] and [Resume].
type IndexOption interface{ applyToJob(*indexes.Options) }

type indexOption func(*indexes.Options)

func (o indexOption) applyToJob(opts *indexes.Options) { o(opts) }

// OnIndexProgress calls fn after each transaction, on the caller's
// goroutine. That can be hundreds of times per second.
func OnIndexProgress(fn func(IndexProgress)) IndexOption {
	return indexOption(func(o *indexes.Options) { o.OnProgress = fn })
}

// Pace sets the share of the time in which the call works, above 0 and at most 1. It
// pauses for the rest, so that other calls keep their speed. The default is 0.15. Pace(1) never
// pauses, which suits a cache that is otherwise idle.
func Pace(share float64) IndexOption {
	return indexOption(func(o *indexes.Options) { o.Pace = share })
}

// OnlyIndexes limits Build or Repair to the named indexes. Use it when a duplicate in one new
// index would hold up the others. Builds of different indexes can run at the same time.
func OnlyIndexes(names ...string) IndexOption {
	only := append([]string{}, names...) // never nil, because nil means all indexes
	return indexOption(func(o *indexes.Options) { o.Only = only })
}

// CheckOnly makes Repair report what it would change, without writing. It then needs only
// [MayRead], and works on a standby that serves reads. Two rows that both lack the entry for the
// same unique value count as added, not as a duplicate.
func CheckOnly() IndexOption {
	return indexOption(func(o *indexes.Options) { o.CheckOnly = true })
}

// Resume makes Repair continue where an interrupted call has stopped, if there was one. It does
// not check the earlier rows again, so use it only with the same index functions. Build always
// resumes.
func Resume() IndexOption {
	return indexOption(func(o *indexes.Options) { o.Resume = true })
}

// IndexProgress counts the work so far of a call that accepts [OnIndexProgress].
//
//	type IndexProgress struct {
//		Rows    int64 // rows that were checked
//		Entries int64 // entries whose rows were looked up; 0 for a build
//		Added   int64 // entries that were missing, or had the wrong expiry time
//		Removed int64 // stale entries, which belong to no row
//		Changed int64 // rows that UpdateEach has changed, or DeleteEach has deleted
//	}
type IndexProgress = indexes.Progress

// RepairReport is the result of [IndexedTable.Repair].
type RepairReport struct {
	IndexProgress
	// Unindexed counts the rows that cannot be indexed.
	Unindexed int64
	// Problems has the reasons for the first 100 of them. Each names its row.
	Problems []error
}

// Build creates the declared indexes that are not ready, and checks those that are unverified,
// while the table stays in use. It returns at once if there are none. After an import or a
// recovery, it ends the suspension of the indexes.
//
// Call it as a deployment step, once every program that writes the table declares the indexes.
// From its start, the writes of other programs fail with [ErrSchemaMismatch], so do not call it
// when a program starts.
//
// Build works in small transactions, retries them after temporary errors, and stores its
// position. After any error, call it again on any node to resume. It stops at a row that it cannot
// index, with [ErrDuplicate], [ErrDecode] or [ErrTooLarge]. Change or delete that row first.
// [IndexedTable.Repair] lists many such rows at once, and [IndexedTable.Drop] abandons the index.
func (t *IndexedTable[T]) Build(ctx context.Context, opts ...IndexOption) error {
	o, err := t.resolveJob(ctx, opts)
	if err == nil && o.CheckOnly {
		err = invalidf("CheckOnly applies only to Repair")
	}
	if err != nil {
		return refused("build", Key{}, err)
	}
	return renamed("build", Key{}, t.indexes.Build(ctx, jobStore(t.rows.store, "build"), o))
}

// Repair compares the rows with the indexes in both directions, while the table stays in use. It
// adds the entries that rows lack, and removes those that no row produces. That adopts an index
// function which has changed under its old name. Stop the programs with the old function first.
//
// Repair continues past rows that it cannot index, and lists them in the report. It then returns
// the error of the first, such as [ErrDuplicate]. Change or delete them, and call it again. After
// any error, the report covers the work so far. It returns [ErrIndexNotReady] if the table has no
// index to repair.
func (t *IndexedTable[T]) Repair(ctx context.Context, opts ...IndexOption) (RepairReport, error) {
	o, err := t.resolveJob(ctx, opts)
	if err != nil {
		return RepairReport{}, refused("repair", Key{}, err)
	}
	progress, problems, err := t.indexes.Repair(ctx, jobStore(t.rows.store, "repair"), o)
	report := RepairReport{IndexProgress: progress, Unindexed: problems.Count, Problems: problems.First}
	if err == nil && problems.Count > 0 {
		return report, refused("repair", Key{}, fmt.Errorf("%d of the rows cannot be indexed; the first: %w", problems.Count, problems.First[0]))
	}
	return report, renamed("repair", Key{}, err)
}

// Drop removes an index with its entries, whether or not the schema declares it. Programs that
// declare it keep writing, and their lookups return [ErrIndexNotReady]. Drop an index before you
// deploy a program without it.
//
// A [Session] needs [MayOperate]. After an error, call Drop again. It returns [ErrNotFound] if the
// table has no such index, and [ErrInvalid] if the store lacks the DeleteRange method of [Cache].
func (t *IndexedTable[T]) Drop(ctx context.Context, index string) error {
	return t.drop(ctx, "drop", func(s indexes.Store) error { return t.indexes.Drop(ctx, s, index) })
}

// DropAll removes all indexes and the table's record, and keeps the rows. The prefixes are then
// free for any write, and for a table with another name. Stop the table's writers first, because a
// write creates the record again or fails. A [Session] needs [MayOperate]. After an error, call
// DropAll again.
func (t *IndexedTable[T]) DropAll(ctx context.Context) error {
	return t.drop(ctx, "dropall", func(s indexes.Store) error { return t.indexes.DropAll(ctx, s) })
}

// resolveJob validates a call that runs many transactions, and returns its options.
func (t *IndexedTable[T]) resolveJob(ctx context.Context, opts []IndexOption) (indexes.Options, error) {
	o := indexes.Options{Pace: indexes.DefaultPace}
	for _, opt := range opts {
		if opt == nil {
			return o, callopt.UnknownOption()
		}
		opt.applyToJob(&o)
	}
	_, inTx := t.rows.store.(txStore)
	validPace := o.Pace > 0 && o.Pace <= 1
	switch {
	case ctx == nil:
		return o, errNilContext()
	case inTx:
		return o, invalidf("the call runs many transactions, so it cannot be used inside one")
	case !validPace:
		return o, invalidf("Pace(%v): the share must be above 0 and at most 1", o.Pace)
	case o.Only != nil && len(o.Only) == 0:
		return o, invalidf("OnlyIndexes needs at least one name")
	}
	return o, t.indexes.CheckNames(o.Only)
}

// drop runs a call that deletes ranges of entries.
func (t *IndexedTable[T]) drop(ctx context.Context, op string, run func(indexes.Store) error) error {
	if _, err := t.resolveJob(ctx, nil); err != nil {
		return refused(op, Key{}, err)
	}
	deleter, ok := t.rows.store.(interface {
		DeleteRange(ctx context.Context, r Range, opts ...WriteOption) error
	})
	if !ok {
		return refused(op, Key{}, invalidf("%T has no DeleteRange method", t.rows.store))
	}
	store := jobStore(t.rows.store, op)
	store.DeleteRange = func(ctx context.Context, r Range) error { return deleter.DeleteRange(ctx, r) }
	return renamed(op, Key{}, run(store))
}

// jobStore adapts s to the Store type of package indexes, with errors attributed to the call op. It leaves DeleteRange nil.
func jobStore(s Store, op string) indexes.Store {
	named := func(fn func(*indexes.Tx) error) func(*Tx) error {
		return func(tx *Tx) error { return indexError(tx, op, Key{}, fn(tx.tx)) }
	}
	return indexes.Store{
		View: func(ctx context.Context, fn func(*indexes.Tx) error) error { return s.View(ctx, named(fn)) },
		PinnedView: func(ctx context.Context, fn func(*indexes.Tx) error) error {
			return s.View(ctx, named(fn), Pinned())
		},
		Commit: func(ctx context.Context, fn func(*indexes.Tx) error) (Version, error) {
			return s.Update(ctx, named(fn))
		},
		Scan: func(ctx context.Context, r Range, ro base.ReadOptions) iter.Seq2[Item, error] {
			opts := []ReadOption{Limit(ro.Limit)}
			if ro.Reverse {
				opts = append(opts, Reverse())
			}
			if ro.KeysOnly {
				opts = append(opts, KeysOnly())
			}
			if ro.SecondaryPrefix != "" {
				opts = append(opts, callopt.SecondaryPrefix(ro.SecondaryPrefix))
			}
			return s.RangeScan(ctx, r, opts...)
		},
	}
}
