package indexes

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// listWriter stores the list of the rows that an UpdateEach job will change, in parts. Concurrent calls each write their own list,
// and the job uses the one that is complete first.
type listWriter[T any] struct {
	*updater[T]
	draft     updateRecord
	rows      []string // the encoded keys for the next part
	bytes     int      // the total size of rows
	maxBytes  int
	began     time.Time // when the last pause ended
	overtaken bool      // another call has stored the job's record first
}

// list stores the keys of the query's rows, as of one pinned view, and then the job's record. It stops if another call stores the
// record first.
func (u *updater[T]) list(ctx context.Context) error {
	l := &listWriter[T]{updater: u, began: time.Now()}
	rand.Read(l.draft.list[:]) // never returns an error
	l.draft.query = hashQuery(l.draft.list, &u.query)
	err := u.store.PinnedView(ctx, func(tx *Tx) error {
		tx.IgnoreUse()
		l.maxBytes = min(maxPartBytes, tx.Limits().MaxValueBytes/2)
		for m, err := range u.Find(tx, u.query) {
			if err == nil {
				err = l.add(ctx, &m)
			}
			if err != nil || l.overtaken {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = l.flush(ctx)
	}
	if err != nil || l.overtaken {
		return err
	}
	return l.put(ctx, u.updateKey(u.job), l.draft.encode())
}

// add appends the row of a match to the list. A row with several index keys in the range is added only for the first of them.
func (l *listWriter[T]) add(ctx context.Context, m *Match[T]) error {
	if m.Err != nil {
		return m.undecodable()
	}
	l.draft.progress.Entries++
	comesEarlier := func(key base.Key) bool { return l.keys().Contains(key) && key.Compare(m.IndexKey) < 0 }
	if slices.ContainsFunc(m.rowKeys, comesEarlier) {
		return nil
	}
	row := l.encodeRow(m.Item.Key)
	if full := len(l.rows) == maxPartRows || l.bytes+len(row) > l.maxBytes; full {
		if err := l.flush(ctx); err != nil {
			return err
		}
	}
	l.rows = append(l.rows, row)
	l.bytes += len(row)
	return nil
}

// flush stores the next part, unless it is empty.
func (l *listWriter[T]) flush(ctx context.Context) error {
	if len(l.rows) == 0 {
		return nil
	}
	if err := l.put(ctx, l.partKey(l.job, l.draft.list, l.draft.parts), encodePart(l.rows)); err != nil {
		return err
	}
	l.draft.parts++
	l.rows, l.bytes = l.rows[:0], 0
	l.opts.report(l.draft.progress)
	l.opts.pause(ctx, l.began)
	l.began = time.Now()
	return nil
}

// put stores a key, unless the job already has a record. That ensures that no part is added after the job has begun to delete
// leftover lists.
func (l *listWriter[T]) put(ctx context.Context, key base.Key, value []byte) error {
	return retry(ctx, func() error {
		return l.store.Update(ctx, func(tx *Tx) error {
			record, err := get(tx, l.updateKey(l.job))
			if l.overtaken = record.Exists(); err != nil || l.overtaken {
				return err
			}
			return tx.Write(base.Write{Kind: base.WritePut, Key: key, Value: value})
		})
	})
}
