package transfer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// leaseTime is how long the pages of one collection may take to write. Servers then delete those of a failed import.
const leaseTime = time.Hour

// leaseMargin is how long the lease outlasts leaseTime, so that it cannot expire while the header is being committed.
const leaseMargin = 10 * time.Minute

// pageSet is the rest of a Redis collection whose header is a row.
type pageSet struct {
	generation collection.Generation
	pages      []collection.Change
}

func isHeader(key client.Key, value []byte) bool {
	return key.Secondary == "" && collection.IsHeader(value)
}

// setCollection makes the row a copy of c. The generation is new, because a server may be deleting the old one.
func (r *Row) setCollection(c *collection.Collection) error {
	set := &pageSet{generation: collection.Generation(rand.Uint64())}
	if c.Paged() {
		r.paged = set
	}
	return c.Copy(set.generation, func(change collection.Change) {
		if change.Secondary == "" {
			r.Value = change.Value
		} else {
			set.pages = append(set.pages, change)
		}
	})
}

// JoinCollections checks each collection in an export, and attaches the pages to the header that they follow.
// supported returns an error if the destination cannot store collections of a kind.
func JoinCollections(rows iter.Seq2[Row, error], supported func(collection.Kind) error) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		var header Row
		var pages map[string][]byte // nil outside a collection
		finish := func() bool {
			err := header.join(pages, supported)
			pages = nil
			if err != nil {
				yield(Row{}, header.reject(err))
				return false
			}
			return yield(header, nil)
		}
		for row, err := range rows {
			switch {
			case err != nil:
				if pages == nil || header.join(pages, supported) != nil || yield(header, nil) {
					yield(Row{}, err)
				}
				return
			case pages != nil && row.Key.Primary == header.Key.Primary && collection.IsPage(row.Key.Secondary):
				pages[row.Key.Secondary] = row.Value
				header.pageRows++
			case pages != nil && !finish():
				return
			case isHeader(row.Key, row.Value):
				header = row
				pages = map[string][]byte{}
			case !yield(row, nil):
				return
			}
		}
		if pages != nil {
			finish()
		}
	}
}

func (r *Row) join(pages map[string][]byte, supported func(collection.Kind) error) error {
	c, err := collection.Open(r.Value, collection.Options{Read: func(secondary string) []byte { return pages[secondary] }})
	if err == nil {
		if err := supported(c.Kind()); err != nil {
			return err
		}
		err = r.setCollection(c)
	}
	if err != nil {
		return fmt.Errorf("%w; all rows of a list, set, sorted set or stream must stay as they were exported", err)
	}
	return nil
}

// writePaged stores a collection that has pages. It replaces the key atomically, with the last write.
func (w *writer) writePaged(ctx context.Context, row Row) error {
	now, existing := time.Now(), false
	if header := w.putOps([]Row{row}, now); w.store != nil && len(header) > 0 {
		lease := client.K(row.Key.Primary, row.paged.generation.Lease())
		if err := w.writePages(ctx, row.paged, lease); err != nil {
			return row.reject(err)
		}
		if time.Since(now) > leaseTime {
			return row.reject(fmt.Errorf("the import of the key took longer than %v; run it again", leaseTime))
		}
		_, err := w.store.MultiPut(ctx, append(header, client.DeleteOp(lease, client.IfPresent())))
		if errors.Is(err, client.ErrVersionMismatch) && w.ifAbsent {
			existing = true // unless the lease is what failed
			_, err = w.store.MultiPut(ctx, []client.Op{client.DeleteOp(lease, client.IfPresent())})
		}
		if errors.Is(err, client.ErrVersionMismatch) {
			err = errors.New("the key was evicted or flushed during its import")
		}
		if err != nil {
			return row.reject(err)
		}
	}
	w.count([]Row{row}, now, map[client.Key]bool{row.Key: existing})
	return nil
}

func (w *writer) writePages(ctx context.Context, set *pageSet, lease client.Key) error {
	record := client.PutOp(client.K(collection.Registry, lease.Primary), nil)
	_, err := w.store.MultiPut(ctx, []client.Op{record, client.PutOp(lease, nil, client.TTL(leaseTime+leaseMargin))})
	if errors.Is(err, client.ErrPermission) {
		return fmt.Errorf("a large list, set, sorted set or stream needs write permission on its key and on %s: %w", collection.Registry, err)
	}
	for pages, limit := set.pages, batchRows; err == nil && len(pages) > 0; {
		var ops []client.Op
		for size := 0; len(ops) < min(len(pages), limit) && size < batchBytes; {
			page := pages[len(ops)]
			ops = append(ops, client.PutOp(client.K(lease.Primary, page.Secondary), page.Value))
			size += len(page.Value)
		}
		_, err = w.store.MultiPut(ctx, ops)
		if errors.Is(err, client.ErrTooLarge) && len(ops) > 1 {
			limit = len(ops) / 2
			err = nil
		} else {
			pages = pages[len(ops):]
		}
	}
	return err
}
