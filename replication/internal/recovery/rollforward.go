package recovery

import (
	"context"
	"iter"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

const (
	// rollWindowBytes is how many bytes of changes are collected before they are written. Only the last change of each key in a
	// window is written, and in key order, which is cheapest for the storage engine.
	rollWindowBytes = 32 << 20
	// rollBatchBytes keeps a batch well below the size of a memtable.
	rollBatchBytes = 256 << 10
)

// RollForward applies changes, in version order, to the store of a standalone node that is not running. Records keep their
// versions and expiry times, and later writes get versions greater than the parameter to. RollForward retains the slices that
// changes yields.
//
// A change holds a whole record, so the store may already contain some of the changes. It must contain no version greater than to.
func RollForward(ctx context.Context, store *storage.Store, changes iter.Seq2[[]storage.Change, error], to base.Version) error {
	w := window{store: store, shards: make([]map[base.Key]*storage.Change, store.Identity().Shards)}
	w.requests = make([][]kvfsm.FeedRecord, len(w.shards))
	for i := range w.shards {
		w.shards[i] = map[base.Key]*storage.Change{}
	}
	for list, err := range changes {
		for i := 0; err == nil && i < len(list); i++ {
			err = w.add(&list[i])
		}
		if err == nil && w.bytes >= rollWindowBytes {
			err = w.flush(ctx)
		}
		if err != nil {
			return err
		}
	}
	if err := w.flush(ctx); err != nil {
		return err
	}
	head, err := sololog.LoadHead(store) // the clocks of all shards start from the head's version
	if err != nil {
		return err
	}
	b := store.NewBatch()
	defer b.Release()
	head.After(to).Save(b)
	return kvfsm.Save(b)
}

// window holds the changes that are not written yet.
type window struct {
	store    *storage.Store
	shards   []map[base.Key]*storage.Change // by shard: the last change of each key
	requests [][]kvfsm.FeedRecord           // by shard: the feed records about request IDs, in version order
	bytes    int                            // size of all added changes, including replaced ones, whose memory may still be in use
}

func (w *window) add(c *storage.Change) error {
	w.bytes += c.Bytes()
	if base.IsFeedRecord(c.Kind, c.Key) {
		return w.addRecord(c)
	}
	if c.Kind != base.EventDeleteRange {
		w.shards[shard.Of(c.Key.Primary, len(w.shards))][c.Key] = c
		return nil
	}
	r := base.Range{Start: c.Key, End: c.End}
	if primary, single := r.SinglePrimary(); single {
		return w.deleteRange(shard.Of(primary, len(w.shards)), r)
	}
	for id := range w.shards {
		if err := w.deleteRange(base.ShardID(id), r); err != nil {
			return err
		}
	}
	return nil
}

func (w *window) addRecord(c *storage.Change) error {
	record, err := kvfsm.DecodeFeedRecord(c, len(w.shards))
	switch {
	case record.IsAboutRequests():
		w.requests[record.Shard] = append(w.requests[record.Shard], record)
	case record.Kind == kvfsm.FeedClear:
		return w.deleteRange(record.Shard, record.Range)
	case record.Kind == kvfsm.FeedPolicy: // not part of the store
	}
	return err
}

// deleteRange deletes a range from a shard. It leaves the range's expiry entries to the sweeper, as a running node does.
func (w *window) deleteRange(id base.ShardID, r base.Range) error {
	if err := w.flushShard(id); err != nil {
		return err
	}
	b := w.store.NewBatch()
	defer b.Release()
	b.DeleteRange(id, r)
	return b.Apply()
}

func (w *window) flush(ctx context.Context) error {
	var all errgroup.Group
	all.SetLimit(runtime.GOMAXPROCS(0))
	for id := range w.shards {
		all.Go(func() error {
			if ctx.Err() != nil {
				return base.ContextEndedError(ctx)
			}
			if err := kvfsm.ReplayRequests(w.store, base.ShardID(id), w.requests[id]); err != nil {
				return err
			}
			w.requests[id] = nil
			return w.flushShard(base.ShardID(id))
		})
	}
	w.bytes = 0
	return all.Wait()
}

func (w *window) flushShard(id base.ShardID) error {
	list := make([]*storage.Change, 0, len(w.shards[id]))
	for _, c := range w.shards[id] {
		list = append(list, c)
	}
	clear(w.shards[id])
	slices.SortFunc(list, func(a, b *storage.Change) int { return a.Key.Compare(b.Key) })
	for len(list) > 0 {
		n, err := w.write(id, list)
		if err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// write applies the first changes of a list in one batch, and returns how many. Their keys must differ.
func (w *window) write(id base.ShardID, list []*storage.Change) (n int, err error) {
	if err := w.store.Writable(); err != nil {
		return 0, err
	}
	b := w.store.NewBatch()
	defer b.Release()
	for ; n < len(list) && b.Bytes() < rollBatchBytes; n++ {
		c := list[n]
		if c.Kind != base.EventPut || c.Record.ExpiresAt != 0 { // as in the state machine, a put without expiry skips this read
			old, err := w.store.Space(id).Head(c.Key)
			if err != nil {
				return 0, err
			}
			if old.ExpiresAt != 0 {
				b.DropExpiry(id, storage.Expired{Key: c.Key, At: old.ExpiresAt, Version: old.Version})
			}
			if c.Kind != base.EventPut && !old.Exists() {
				continue
			}
		}
		if c.Kind == base.EventPut {
			b.Put(id, c.Key, c.Record)
		} else {
			b.Delete(id, c.Key)
		}
	}
	return n, b.Apply()
}
