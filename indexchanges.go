package cache

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
)

// Claim takes up to n rows from the start of r for one worker, like SKIP LOCKED in SQL. It calls fn
// for each, stores them as fn leaves them in one transaction, and returns them with their new
// versions. Concurrent calls on any nodes get different rows, and do not wait for each other.
//
// fn must move the row out of r, for example to a due time after a lease. Otherwise Claim returns
// [ErrInvalid]. The worker then finishes the row with [IfVersion]. If it crashes, or Claim returns
// [ErrIndeterminate], the row comes back when its lease ends.
//
// fn may change Value and ExpiresAt. It may run more than once for a row, also for one that is not
// returned, so it must have no other effects. Its error is returned unchanged, and changes nothing.
//
// The order is approximate while workers on several nodes compete. An empty result means that r had
// no free row. Rows that cannot be decoded are skipped, and give [ErrDecode] if there are no others.
// Claim cannot be used inside a transaction. See [IndexedTable.Find] for r, and [IndexedTable.Put]
// for the errors.
func (t *IndexedTable[T]) Claim(ctx context.Context, index OrderedIndex[T], r Range, n int, fn func(*Entry[T]) error) ([]Entry[T], error) {
	const op = "claim"
	query, _, err := t.resolveEach(ctx, index, r, nil)
	switch {
	case err != nil:
	case n < 1:
		err = invalidf("the number of rows is %d, but must be at least 1", n)
	case fn == nil:
		err = errNilUpdate()
	}
	if err != nil {
		return nil, refused(op, Key{}, err)
	}
	var run *indexes.Tx
	var entries []Entry[T] // the entries that the attempt in run has changed; reset when the transaction is retried
	change := func(tx *indexes.Tx, row *indexes.Row[T]) (base.Write, error) {
		if tx != run {
			run, entries = tx, nil
		}
		e, put, err := t.changeRow(row, fn)
		entries = append(entries, e)
		return put, err
	}
	version, claimed, err := t.indexes.Claim(ctx, jobStore(t.rows.store, op), query, n, change)
	if err != nil || claimed == 0 {
		return nil, changeError(op, 0, err)
	}
	for i := range claimed {
		entries[i].Version = version
	}
	return entries[:claimed], nil
}

// UpdateEach calls fn for each row that has a key in r, and stores the row as fn leaves it. Each
// row that matched at the start, and still does at its turn, changes exactly once, even through
// crashes and with several callers. UpdateEach returns the number of rows that the job has changed
// in all its calls.
//
// job names the work within the table, in up to 200 bytes, such as "interest/2030-01-31". After any
// error, call UpdateEach again with the same job, index and range, on any node, to resume. Another
// index or range gives [ErrInvalid]. For seven days after a job has finished, a call only returns
// its count.
//
// UpdateEach first stores the list of rows from a [Pinned] view. It then changes up to 256 rows in
// each transaction, together with what fn writes through tx. As in [Cache.Update], fn may run more
// than once, and its error is returned unchanged. Earlier transactions stay applied.
//
// UpdateEach accepts [OnIndexProgress] and [Pace], and cannot be used inside a transaction. It
// returns [ErrUnavailable] until an upgrade from 0.6.0 is finalized.
func (t *IndexedTable[T]) UpdateEach(ctx context.Context, job string, index OrderedIndex[T], r Range, fn func(*Tx, *Entry[T]) error, opts ...IndexOption) (int64, error) {
	const op = "updateeach"
	query, o, err := t.resolveEach(ctx, index, r, opts)
	switch {
	case err != nil:
	case job == "" || len(job) > indexes.MaxJobBytes:
		err = invalidf("the name of the job has %d bytes, but must have 1 to %d", len(job), indexes.MaxJobBytes)
	case fn == nil:
		err = errNilUpdate()
	}
	if err != nil {
		return 0, refused(op, Key{}, err)
	}
	change := func(tx *indexes.Tx, row *indexes.Row[T]) (base.Write, error) {
		_, put, err := t.changeRow(row, func(e *Entry[T]) error { return fn(newTx(tx, nil), e) })
		return put, err
	}
	changed, err := t.indexes.UpdateEach(ctx, jobStore(t.rows.store, op), job, query, change, o)
	return changed, changeError(op, changed, err)
}

// DeleteEach deletes the rows that have a key in r, in small transactions, and returns how many
// this call has deleted. It stops at the last key that r had at its start. After an error, earlier
// transactions stay applied, and you can call it again.
//
// DeleteEach accepts [OnIndexProgress] and [Pace], and cannot be used inside a transaction. It
// stops with [ErrDecode] at a row that cannot be decoded.
func (t *IndexedTable[T]) DeleteEach(ctx context.Context, index OrderedIndex[T], r Range, opts ...IndexOption) (int64, error) {
	const op = "deleteeach"
	query, o, err := t.resolveEach(ctx, index, r, opts)
	if err != nil {
		return 0, refused(op, Key{}, err)
	}
	deleted, err := t.indexes.DeleteEach(ctx, jobStore(t.rows.store, op), query, o)
	return deleted, changeError(op, deleted, err)
}

// resolveEach validates a call that changes the rows of a range, and returns its query and options.
func (t *IndexedTable[T]) resolveEach(ctx context.Context, index OrderedIndex[T], r Range, opts []IndexOption) (indexes.Query, indexes.Options, error) {
	o, err := t.resolveJob(ctx, opts)
	if err == nil && (o.CheckOnly || o.Resume || o.Only != nil) {
		err = invalidf("the call accepts only OnIndexProgress and Pace")
	}
	if err != nil {
		return indexes.Query{}, o, err
	}
	query, err := indexes.NewQuery(index.Name, r, base.ReadOptions{})
	return query, o, err
}

// changeRow calls fn with a row. It returns the entry as it will be stored, and the put that stores it.
func (t *IndexedTable[T]) changeRow(row *indexes.Row[T], fn func(*Entry[T]) error) (Entry[T], base.Write, error) {
	key := row.Item.Key
	e := Entry[T]{Key: key, Value: row.Value, Version: row.Item.Version, ExpiresAt: row.Item.ExpiresAt}
	put := base.Write{Kind: base.WritePut, Key: key}
	if err := fn(&e); err != nil {
		return e, put, &functionError{err}
	}
	_, err := resolveWrite(&put, []WriteOption{ExpiresAt(e.ExpiresAt)})
	if err == nil {
		put.Value, err = t.rows.encode(e.Value)
	}
	e.Key, e.ExpiresAt = key, time.Time{}
	if put.ExpiresAt != 0 {
		e.ExpiresAt = put.ExpiresAt.Time()
	}
	return e, put, err
}

// functionError carries the error of the caller's function through package indexes.
type functionError struct{ error }

func (e *functionError) Unwrap() error { return e.error }

// changeError returns the error of a call that changes many rows. If some rows have already changed, the outcome of the whole call is
// reported as unknown.
func changeError(op string, changed int64, err error) error {
	if own, ok := errors.AsType[*functionError](err); ok {
		return own.error
	}
	err = renamed(op, Key{}, err)
	if failure, ok := errors.AsType[*Error](err); ok && changed > 0 {
		failure.Outcome = OutcomeUnknown
	}
	return err
}
