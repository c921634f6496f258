package reads

import (
	"context"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

const (
	// The first page has as many items as the scan's limit, or firstPageItems if there is no limit, so that a short scan is cheap. Each
	// further page has pageGrowth times as many, up to maxPageItems.
	firstPageItems = 128
	maxPageItems   = 1000
	pageGrowth     = 4
	// maxMergedItems replaces maxPageItems for a scan of several shards, where each page costs a seek on every shard.
	maxMergedItems  = 4096
	maxPageBytes    = 1 << 20
	minPageBytes    = 64 << 10
	scanBudgetBytes = 16 << 20 // bounds the read-ahead of one scan, over all its shards
)

// Scan yields the items of a range in order. It reads one snapshot, taken when the iteration
// starts, in pages, so memory stays bounded however long the range is and however slow the consumer.
func (r *Reader) Scan(ctx context.Context, rng base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		v, shards, rest, err := r.openScan(ctx, rng, ro)
		if err != nil {
			yield(base.Item{}, err)
			return
		}
		defer v.Close()
		v.useRemoteViews(transport.ForScan)
		left := ro.Limit
		for it, err := range v.Scan(ctx, shards, rest, ro) {
			if err != nil {
				yield(it, r.staleError(err, shards, ro))
				return
			}
			if !yield(it, nil) {
				return
			}
			if left--; left == 0 {
				return
			}
		}
	}
}

// openScan narrows a range by the options, such as a cursor. It returns a view for the remaining range, and that range with its shards.
func (r *Reader) openScan(ctx context.Context, rng base.Range, ro base.ReadOptions) (v *View, shards []base.ShardID, rest base.Range, err error) {
	if rest, err = ro.Narrow(rng); err != nil {
		return nil, nil, rest, err
	}
	shards = r.ShardsIn(rest)
	r.awaitOwnWrites(ctx, shards, r.Own.ofRange(ro, rest))
	if v, err = r.ViewRange(ctx, shards, rest, ro); err != nil {
		return nil, nil, rest, r.staleError(err, shards, ro)
	}
	if !ro.Stale {
		if err := v.WaitDurable(ctx); err != nil {
			v.Close()
			return nil, nil, rest, err
		}
	}
	return v, shards, rest, nil
}

// Scan yields the items of a range on some shards, in order. Once ctx is done or the store is closed, it yields the error instead of
// the items that it has read ahead. ro.Limit is only a hint of how many items the caller wants.
func (v *View) Scan(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		if r.Empty() {
			return
		}
		if err := v.prepare(ctx, shards); err != nil {
			yield(base.Item{}, err)
			return
		}
		local, others := shards, []base.ShardID(nil)
		if len(v.Others) > 0 {
			local = slices.DeleteFunc(slices.Clone(shards), func(id base.ShardID) bool { return !v.IsLocal(id) })
			others = slices.DeleteFunc(slices.Clone(shards), v.IsLocal)
		}
		committed, err := v.committedIn(ctx, local, r, ro)
		if err == nil && ro.Distinct {
			committed, err = v.withSurvivors(ctx, committed, r, ro)
		}
		var cursors []*transport.Cursor
		enough := false // the first local page holds all that the caller wants
		if err == nil && len(local) > 0 {
			s := v.scanLocal(local, r, ro)
			defer s.pages.Close()
			err = s.read(ctx)
			enough = len(committed) == 0 && s.filledFromFirst(ro.Limit)
			cursors = []*transport.Cursor{{Items: s.page, Next: func() ([]base.Item, error) { return s.nextPage(ctx) }}}
		}
		if err != nil {
			yield(base.Item{}, err)
			return
		}
		stored := transport.Merge(cursors, ro.Reverse)
		if len(others) > 0 {
			stored = v.scanOthers(ctx, others, r, ro, cursors)
			if enough {
				stored = pageFirst(cursors[0], stored)
			}
		}
		items := Overlay(stored, committed, ro.Reverse)
		if ro.Distinct {
			items = firstOfEachPrimary(items)
		}
		for it, err := range items {
			if err == nil {
				err = v.stopError(ctx)
			}
			if err != nil {
				yield(base.Item{}, err)
				return
			}
			if it.Exists() && !yield(it, nil) {
				return
			}
		}
	}
}

// scanOthers yields the items of a range that other nodes have on some shards, merged with those of the local cursors.
func (v *View) scanOthers(ctx context.Context, others []base.ShardID, r base.Range, ro base.ReadOptions, local []*transport.Cursor) iter.Seq2[base.Item, error] {
	if v.remote == nil {
		ro.Now = v.now
		return v.r.Remote.Scan(ctx, others, r, v.r.scanOptionsWithOwnWrites(ctx, others, r, ro), v.Watermarks.Note, local...)
	}
	return func(yield func(base.Item, error) bool) {
		cursors, stop, err := v.remote.openCursors(ctx, others, r, ro)
		if err != nil {
			yield(base.Item{}, err)
			return
		}
		defer stop()
		transport.Merge(append(cursors, local...), ro.Reverse)(yield)
	}
}

// pageFirst yields the current page of a cursor before it starts rest, which continues from that cursor.
func pageFirst(c *transport.Cursor, rest iter.Seq2[base.Item, error]) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		for _, it := range c.Items {
			if !yield(it, nil) {
				return
			}
		}
		c.Items = nil
		rest(yield)
	}
}

// stopError returns an error if a scan must stop, because ctx is done or the store is unusable.
func (v *View) stopError(ctx context.Context) error {
	if ctx.Err() != nil {
		return base.ContextEndedError(ctx)
	}
	return v.r.Store.Usable()
}

// committedIn returns the writes in a range whose transactions have committed, but which their shards have not applied in the snapshot.
// They are in the order of the scan, and version 0 stands for a deletion.
func (v *View) committedIn(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) ([]base.Item, error) {
	if err := v.Resolve(ctx, shards, func(t kvfsm.PreparedTxn) bool { return t.WritesIn(r) }); err != nil {
		return nil, err
	}
	var items []base.Item
	for _, id := range shards {
		for _, t := range v.locked[id] {
			at := v.outcomes[txnKey{id, t.Txn}].At
			if at == 0 {
				continue
			}
			for i := range t.Writes {
				w := &t.Writes[i]
				if w.Kind == base.WriteCheck || w.Kind == base.WriteAdd || !r.Contains(w.Key) {
					continue
				}
				it := v.committedItem(w, at)
				if ro.KeysOnly {
					it.Value = nil
				}
				items = append(items, it)
			}
		}
	}
	for key, it := range v.sums {
		if r.Contains(key) && slices.Contains(shards, v.r.ShardOf(key)) {
			if it.Value = slices.Clone(it.Value); ro.KeysOnly {
				it.Value = nil
			}
			items = append(items, it)
		}
	}
	Sort(items, ro.Reverse)
	return items, v.lost()
}

// Sort puts items in the order of a scan.
func Sort(items []base.Item, reverse bool) {
	slices.SortFunc(items, func(a, b base.Item) int {
		if reverse {
			a, b = b, a
		}
		return a.Key.Compare(b.Key)
	})
}

// Overlay merges stored items with the sorted items of a transaction, which replace stored items of the same key. It also yields the
// items of version 0, which stand for deletions.
func Overlay(stored iter.Seq2[base.Item, error], own []base.Item, reverse bool) iter.Seq2[base.Item, error] {
	if len(own) == 0 {
		return stored
	}
	return func(yield func(base.Item, error) bool) {
		own := own
		for it, err := range stored {
			if err != nil {
				yield(it, err)
				return
			}
			replaced := false
			for len(own) > 0 {
				c := own[0].Key.Compare(it.Key)
				if c != 0 && (c > 0) != reverse {
					break
				}
				if !yield(own[0], nil) {
					return
				}
				own, replaced = own[1:], replaced || c == 0
			}
			if !replaced && !yield(it, nil) {
				return
			}
		}
		for _, it := range own {
			if !yield(it, nil) {
				return
			}
		}
	}
}

// localScan reads the pages of a scan over local shards.
type localScan struct {
	pages           *storage.MergedScan
	items, maxItems int // item limit of the next page, and the most that it may grow to
	page            []base.Item
	more            bool
	first           string // the primary in which the scan starts, if that is known
}

func (v *View) scanLocal(shards []base.ShardID, r base.Range, ro base.ReadOptions) *localScan {
	s := &localScan{items: firstPageItems, maxItems: maxPageItems, pages: v.snap.ScanShards(shards, storage.PageRequest{
		Range: r, Reverse: ro.Reverse, KeysOnly: ro.KeysOnly, Distinct: ro.Distinct, SecondaryPrefix: ro.SecondaryPrefix, Now: v.now,
		MaxBytes: min(max(scanBudgetBytes/len(shards), minPageBytes), maxPageBytes),
	})}
	if len(shards) > 1 {
		s.maxItems = maxMergedItems
	}
	if s.first = base.FirstPrimary(r, ro.Reverse); s.first != "" && len(shards) > 1 {
		s.pages.StartIn(v.r.ShardOf(base.Key{Primary: s.first}))
	}
	if ro.Limit > 0 {
		s.items = min(ro.Limit, s.maxItems)
	}
	return s
}

// read reads the next page.
func (s *localScan) read(ctx context.Context) (err error) {
	s.page, s.more, err = s.pages.Page(ctx, s.items)
	s.items = min(s.items*pageGrowth, s.maxItems)
	return err
}

// filledFromFirst reports whether the first page has limit items, all from the primary in which the scan starts. In that case no
// other shard can have an item before or between them.
func (s *localScan) filledFromFirst(limit int) bool {
	return limit > 0 && len(s.page) == limit && s.page[limit-1].Key.Primary == s.first
}

func (s *localScan) nextPage(ctx context.Context) ([]base.Item, error) {
	if !s.more {
		return nil, nil
	}
	err := s.read(ctx)
	return s.page, err
}
