package indexes

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// takeoverDelay is how long a call waits when another call is advancing the same job. If both worked, the steps of one would all be
// wasted.
const takeoverDelay = 500 * time.Millisecond

// updater is the state of one call of UpdateEach.
type updater[T any] struct {
	selection[T]
	opts   Options
	job    string
	change Change[T]
	size   stepSize
	known  updateRecord // the job's record as this call last stored or read it
}

// UpdateEach changes each row of a query once. It first stores the list of rows under the name job. Each transaction then changes
// some of them, and advances the position in the list. UpdateEach returns how many rows all calls with that name have changed, even
// after an error.
func (t *Table[T]) UpdateEach(ctx context.Context, store Store, job string, q Query, change Change[T], opts Options) (int64, error) {
	u := &updater[T]{selection: selection[T]{Table: t, store: store, query: q}, opts: opts, job: job, change: change}
	err := retry(ctx, func() error { return u.begin(ctx) })
	for err == nil && !u.known.finished {
		err = u.step(ctx)
	}
	return u.known.progress.Changed, err
}

// begin reads the job's record. If there is none, it first stores the list of rows and the record.
func (u *updater[T]) begin(ctx context.Context) error {
	for {
		var record updateRecord
		var listed bool
		err := u.store.View(ctx, func(tx *Tx) (err error) {
			if !canGuard(tx) {
				return base.NotFinalized("UpdateEach")
			}
			u.size = newStepSize(tx.Limits())
			record, listed, err = u.load(tx)
			return err
		})
		if err != nil {
			return err
		}
		if listed {
			u.known = record
			return nil
		}
		if err := u.list(ctx); err != nil {
			return err
		}
	}
}

func (u *updater[T]) load(tx *Tx) (_ updateRecord, exists bool, _ error) {
	item, err := get(tx, u.updateKey(u.job))
	if err != nil || !item.Exists() {
		return updateRecord{}, false, err
	}
	record, err := decodeUpdateRecord(item.Value)
	switch {
	case err != nil:
		return updateRecord{}, false, errLostJob(u.job, err)
	case record.query != hashQuery(record.list, &u.query):
		return updateRecord{}, false, fmt.Errorf("%w: job %q of table %q began with another index or range; pass the same ones to resume it, "+
			"or use a new name", base.ErrInvalid, u.job, u.Name)
	}
	return record, true, nil
}

// step runs one transaction of the job. If another caller has advanced it meanwhile, step only waits.
func (u *updater[T]) step(ctx context.Context) error {
	var next updateRecord
	var overtaken bool
	began, runs, rows := time.Now(), 0, 0
	run := func(tx *Tx) error {
		record, exists, err := u.load(tx)
		if err == nil && !exists {
			err = errLostJob(u.job, base.ErrNotFound)
		}
		next, overtaken = record, record != u.known
		if err != nil || overtaken {
			return err
		}
		if runs++; runs > 1 {
			u.size.shrink()
		}
		if next.part == next.parts {
			return u.finish(tx, &next)
		}
		rows, err = u.advance(tx, &next)
		return err
	}
	err := retry(ctx, func() error { return u.store.Update(ctx, run) })
	if u.size.shrinkIfTooLarge(rows, err) {
		return nil
	}
	if err != nil {
		return err
	}
	u.known = next
	u.opts.report(next.progress)
	switch {
	case next.finished:
	case overtaken:
		backoff.Sleep(ctx, backoff.EqualJitter(takeoverDelay))
	default:
		u.size.grow(u.size.keys)
		u.opts.pause(ctx, began)
	}
	return nil
}

// advance changes the next rows of the list, and moves the record past them. It returns how many it has tried.
func (u *updater[T]) advance(tx *Tx, record *updateRecord) (rows int, _ error) {
	part, err := get(tx, u.partKey(u.job, record.list, record.part))
	if err != nil {
		return 0, err
	}
	listed, err := u.decodePart(part.Value)
	if err != nil || record.offset >= uint64(len(listed)) {
		return 0, errLostJob(u.job, err)
	}
	keys := listed[record.offset:]
	keys = keys[:min(len(keys), u.size.keys)]
	toChange := keys
	if u.Faults.RepeatRows && record.offset > 0 {
		toChange = listed[record.offset-1:][:len(keys)+1]
	}
	changed, err := u.changeRows(tx, toChange)
	if err != nil {
		return len(keys), err
	}
	record.progress.add(Progress{Rows: int64(len(keys)), Changed: changed})
	record.offset += uint64(len(keys))
	var writes []base.Write
	if record.offset == uint64(len(listed)) {
		record.part++
		record.offset = 0
		writes = append(writes, deletion(part.Key))
	}
	return len(keys), tx.WriteAll(append(writes, base.Write{Kind: base.WritePut, Key: u.updateKey(u.job), Value: record.encode()}))
}

// changeRows changes the rows among keys that still match the query. The Change of one row may write any row of the table, so it
// rereads rows that the transaction has written.
func (u *updater[T]) changeRows(tx *Tx, keys []base.Key) (changed int64, _ error) {
	w, err := u.open(tx)
	if err != nil || w.index == nil {
		return 0, err
	}
	items, err := tx.MultiGet(keys)
	if err != nil {
		return 0, err
	}
	for _, item := range items {
		if item, err = current(tx, item); err != nil {
			return 0, err
		}
		row, selected := u.recheck(w.index, item)
		if row.Err != nil {
			return 0, row.undecodable()
		}
		if !selected {
			continue
		}
		put, err := u.change(tx, &row)
		if err != nil {
			return 0, err
		}
		if item, err = current(tx, item); err != nil {
			return 0, err
		}
		if err := u.replace(tx, w.binding, put, item); err != nil {
			return 0, err
		}
		changed++
	}
	return changed, nil
}

// finish deletes some of the leftover parts of lists, written by calls that were interrupted or lost the race to store the record.
// Once none are left, it marks the job finished.
func (u *updater[T]) finish(tx *Tx, record *updateRecord) error {
	var writes []base.Write
	for item, err := range tx.RangeScan(u.listKeys(u.job), base.ReadOptions{KeysOnly: true, Limit: u.size.keys}) {
		if err != nil {
			return err
		}
		writes = append(writes, deletion(item.Key))
	}
	if len(writes) > 0 {
		return tx.WriteAll(writes)
	}
	record.finished = true
	return tx.Write(base.Write{Kind: base.WritePut, Key: u.updateKey(u.job), Value: record.encode(), TTL: finishedJobTTL})
}
