package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/distributedcache/cache/examples/client"
)

// Store is the destination of an import.
type Store interface {
	MultiPut(ctx context.Context, ops []client.Op, opts ...client.TxOption) ([]client.Result, error)
}

// Counts is the result of an import. Rows is the sum of the other counts.
type Counts struct {
	Rows       int `json:"rows"`
	Written    int `json:"written"`    // distinct keys
	Duplicates int `json:"duplicates"` // rows with the key of an earlier row
	Expired    int `json:"expired"`    // skipped, because their expiry time had passed
	Existing   int `json:"existing"`   // skipped by ImportAbsent
	Internal   int `json:"internal"`   // skipped, because they belong to a lock, a loader or a server
	// Approximate means that there were too many keys to recognize every duplicate.
	Approximate bool `json:"approximate,omitempty"`
}

// The size of a batch, within the default limits of a server.
const (
	batchRows  = 1000
	batchBytes = 1 << 20
)

// Import writes rows to store, or only checks them if store is nil. It stops at the first row that is invalid or rejected,
// after writing all rows before it.
//
// Batches are atomic and are written one at a time, while the next one is read. That keeps the written rows a prefix of
// the input and lets the last of duplicate keys win.
func Import(ctx context.Context, store Store, rows iter.Seq2[Row, error]) (Counts, error) {
	w := writer{store: store, seen: newKeySet()}
	return w.run(ctx, rows)
}

// ImportAbsent is like [Import], but never overwrites a key, so the first of duplicate keys wins. Its batches are not atomic.
func ImportAbsent(ctx context.Context, store Store, rows iter.Seq2[Row, error]) (Counts, error) {
	w := writer{store: store, seen: newKeySet(), ifAbsent: true}
	return w.run(ctx, rows)
}

func (w *writer) run(ctx context.Context, rows iter.Seq2[Row, error]) (Counts, error) {
	batches, stopped := make(chan []Row), make(chan struct{})
	var writeErr, readErr error
	go func() {
		defer close(stopped)
		for batch := range batches {
			if writeErr = w.write(ctx, batch); writeErr != nil {
				return
			}
		}
	}()
	var batch []Row
	size := 0
	flush := func() bool {
		select {
		case batches <- batch:
			batch, size = make([]Row, 0, len(batch)), 0
			return true
		case <-stopped:
			return false
		}
	}
	for row, err := range rows {
		if readErr = cmp.Or(ctx.Err(), err); readErr != nil {
			break
		}
		if err := row.validate(); err != nil {
			readErr = row.reject(err)
			break
		}
		bytes := row.Key.Bytes() + len(row.Value)
		if (len(batch) == batchRows || size+bytes > batchBytes || row.paged != nil) && !flush() {
			break
		}
		batch, size = append(batch, row), size+bytes
		if row.paged != nil && !flush() { // it is a batch of its own
			break
		}
	}
	flush()
	close(batches)
	<-stopped
	return w.counts, cmp.Or(writeErr, readErr)
}

type writer struct {
	store    Store
	ifAbsent bool
	seen     *keySet
	counts   Counts
}

// write stores a batch. It splits one that the server rejects, which adapts to lower limits and finds the row at fault.
func (w *writer) write(ctx context.Context, rows []Row) error {
	if len(rows) == 0 {
		return nil
	}
	if rows[0].paged != nil {
		return w.writePaged(ctx, rows[0])
	}
	now := time.Now()
	existing, err := w.send(ctx, w.putOps(rows, now))
	e, _ := errors.AsType[*client.Error](err)
	refused, isRefused := errors.AsType[refusedRow](err)
	switch {
	case err == nil, e != nil && e.Outcome == client.OutcomeApplied:
		w.count(rows, now, existing)
		return err
	case isRefused:
		at := slices.IndexFunc(rows, func(row Row) bool { return row.Key == refused.key })
		w.count(rows[:at], now, existing)
		return rows[at].reject(refused.error)
	case errors.Is(err, client.ErrIndeterminate):
		return fmt.Errorf("a batch of %d rows may or may not have been written: %w", len(rows), err)
	case !errors.Is(err, client.ErrTooLarge) && !errors.Is(err, client.ErrPermission) && !errors.Is(err, client.ErrInvalid):
		return err
	case len(rows) == 1:
		return rows[0].reject(err)
	}
	if err := w.write(ctx, rows[:len(rows)/2]); err != nil {
		return err
	}
	return w.write(ctx, rows[len(rows)/2:])
}

// putOps returns one put for each key to import, because a batch must not write a key twice.
func (w *writer) putOps(rows []Row, now time.Time) []client.Op {
	ops, index := make([]client.Op, 0, len(rows)), make(map[client.Key]int, len(rows))
	for _, row := range rows {
		if row.internal() || row.expired(now) {
			continue
		}
		opts := []client.WriteOption{client.ExpiresAt(row.ExpiresAt)}
		if w.ifAbsent {
			opts = append(opts, client.IfAbsent())
		}
		op := client.PutOp(row.Key, row.Value, opts...)
		if i, ok := index[row.Key]; !ok {
			index[row.Key], ops = len(ops), append(ops, op)
		} else if !w.ifAbsent {
			ops[i] = op
		}
	}
	return ops
}

// refusedRow is the first row that the server has rejected in a batch that is not atomic. The rows before it were written.
type refusedRow struct {
	error
	key client.Key
}

// send applies a batch, and returns the keys that were not written because they exist.
func (w *writer) send(ctx context.Context, ops []client.Op) (existing map[client.Key]bool, err error) {
	if w.store == nil || len(ops) == 0 {
		return nil, nil
	}
	if !w.ifAbsent {
		_, err := w.store.MultiPut(ctx, ops)
		return nil, err
	}
	results, err := w.store.MultiPut(ctx, ops, client.Independent())
	existing = make(map[client.Key]bool)
	for _, result := range results {
		switch {
		case errors.Is(result.Err, client.ErrVersionMismatch):
			existing[result.Key] = true
		case result.Err == nil || err != nil:
		case errors.Is(result.Err, client.ErrInvalid):
			return existing, refusedRow{result.Err, result.Key}
		default: // other rows of the batch may have been written
			return nil, fmt.Errorf("%w: %w", client.ErrIndeterminate, result.Err)
		}
	}
	return existing, err
}

// count adds a batch that was applied to the result.
func (w *writer) count(rows []Row, now time.Time, existing map[client.Key]bool) {
	for _, row := range rows {
		n := 1 + row.pageRows
		w.counts.Rows += n
		if row.internal() {
			w.counts.Internal += n
			continue
		}
		if row.expired(now) {
			w.counts.Expired += n
			continue
		}
		repeated := w.seen.add(row.Key)
		switch {
		case repeated:
			w.counts.Duplicates += n
		case existing[row.Key]:
			w.counts.Existing += n
		default:
			w.counts.Written += n
		}
	}
	w.counts.Approximate = w.seen.inexact
}
