package indexes

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// deleter is the state of one call of DeleteEach.
type deleter[T any] struct {
	selection[T]
	opts     Options
	index    *liveIndex[T]
	size     stepSize
	progress Progress
}

// DeleteEach deletes the rows of a query in small transactions, up to the last index entry that exists when it starts. It returns the
// number of deleted rows, even after an error.
func (t *Table[T]) DeleteEach(ctx context.Context, store Store, q Query, opts Options) (int64, error) {
	d := &deleter[T]{selection: selection[T]{Table: t, store: store, query: q}, opts: opts}
	err := d.run(ctx)
	return d.progress.Changed, err
}

func (d *deleter[T]) run(ctx context.Context) error {
	ls := lister{store: d.store, keys: maxListingKeys}
	err := d.store.View(ctx, func(tx *Tx) error {
		w, err := d.open(tx)
		d.index, d.size, ls.began = w.index, newStepSize(tx.Limits()), tx.Now()
		return err
	})
	if err != nil || d.index == nil {
		return err
	}
	remaining, err := ls.route(ctx, d.index.entryRange(d.keys()))
	if err != nil {
		return err
	}
	for more := !remaining.rest.Empty(); more; {
		var l listing
		var rows []base.Key
		err := retry(ctx, func() (err error) {
			rows = nil
			l, err = ls.list(ctx, &remaining, func(entry base.Item) {
				if row, ok := d.rowOfEntry(entry); ok {
					rows = append(rows, row)
				}
			})
			return err
		})
		if err == nil {
			err = d.deleteListed(ctx, rows)
		}
		if err != nil {
			return err
		}
		more = remaining.advance(l)
	}
	return d.store.View(ctx, func(tx *Tx) error { // the scan may have ended only because the index was dropped
		_, err := d.reopen(tx, d.index)
		return err
	})
}

func (d *deleter[T]) deleteListed(ctx context.Context, rows []base.Key) error {
	for len(rows) > 0 {
		began := time.Now()
		done, err := d.step(ctx, rows)
		if d.size.shrinkIfTooLarge(int(done.Entries), err) {
			continue
		}
		if err != nil {
			return err
		}
		rows = rows[done.Entries:]
		d.size.grow(int(done.Entries))
		d.progress.add(done)
		d.opts.report(d.progress)
		d.opts.pause(ctx, began)
	}
	return nil
}

// step deletes the first of rows in one transaction. It does not retry after an unknown outcome, because the count could then be
// wrong.
func (d *deleter[T]) step(ctx context.Context, rows []base.Key) (done Progress, _ error) {
	var unknown error
	runs := 0
	err := retry(ctx, func() error {
		err := d.store.Update(ctx, func(tx *Tx) (err error) {
			if runs++; runs > 1 {
				d.size.shrink()
			}
			done, err = d.deleteRows(tx, rows[:min(len(rows), d.size.keys)])
			return err
		})
		if errors.Is(err, base.ErrIndeterminate) {
			unknown, err = err, nil
		}
		return err
	})
	if unknown != nil {
		return done, unknown
	}
	return done, err
}

func (d *deleter[T]) deleteRows(tx *Tx, keys []base.Key) (done Progress, _ error) {
	done.Entries = int64(len(keys))
	w, err := d.reopen(tx, d.index)
	if err != nil {
		return done, err
	}
	tx.IgnoreUse()
	items, err := tx.MultiGet(keys)
	if err != nil {
		return done, err
	}
	for _, item := range items {
		if !item.Exists() || tx.HasWritten(item.Key) { // a row can have several entries
			continue
		}
		done.Rows++
		row, selected := d.recheck(w.index, item)
		if row.Err != nil {
			return done, row.undecodable()
		}
		if !selected {
			continue
		}
		if err := d.replace(tx, w.binding, deletion(item.Key), item); err != nil {
			return done, err
		}
		done.Changed++
	}
	return done, nil
}
