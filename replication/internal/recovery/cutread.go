package recovery

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/shard"
)

// Pages start small, so that a short scan is cheap.
const (
	firstPageItems = 64
	pageGrowth     = 4
)

// IsLocal returns false: every read is a request, so keys are best read together.
func (c *Cut) IsLocal(base.ShardID) bool { return false }

// Get reads one key. The item has version 0 if the key is absent or has expired.
func (c *Cut) Get(ctx context.Context, key base.Key) (base.Item, error) {
	items := make([]base.Item, 1)
	err := c.MultiGetOthers(ctx, []base.Key{key}, []int{0}, items)
	return items[0], err
}

// MultiGetOthers reads the keys at the given positions into the same positions of items.
func (c *Cut) MultiGetOthers(ctx context.Context, keys []base.Key, at []int, items []base.Item) error {
	var stored []*base.Item
	for _, i := range at {
		it, found := c.unapplied[keys[i]]
		it.Key = keys[i]
		it.Value = slices.Clone(it.Value)
		items[i] = it
		if !found {
			stored = append(stored, &items[i])
		}
	}
	return c.readStored(ctx, stored, c.now)
}

// readStored replaces each item with what the snapshot stores at its key.
func (c *Cut) readStored(ctx context.Context, items []*base.Item, now uint64) error {
	byHolders := map[*holders][]*base.Item{}
	for _, it := range items {
		h := c.holders[shard.Of(it.Key.Primary, len(c.holders))]
		byHolders[h] = append(byHolders[h], it)
	}
	group, ctx := parallelReads(ctx)
	for h, items := range byHolders {
		group.Go(func() error { return c.readFrom(ctx, h, items, now) })
	}
	return group.Wait()
}

func (c *Cut) readFrom(ctx context.Context, h *holders, items []*base.Item, now uint64) error {
	for len(items) > 0 {
		q := transport.Request{Kind: transport.SnapshotGet, Read: base.ReadOptions{Now: now}}
		for _, it := range items[:min(len(items), maxPageItems)] {
			q.Keys = append(q.Keys, it.Key)
		}
		found, err := c.ask(ctx, h, q, len(q.Keys))
		if err != nil {
			return err
		}
		for i, it := range found {
			*items[i] = it
		}
		items = items[len(found):]
	}
	return nil
}

// ask sends a request to any of the holders, and returns the items of the response. There must be between 1 and most items.
func (c *Cut) ask(ctx context.Context, h *holders, q transport.Request, most int) (items []base.Item, err error) {
	q.ID = c.snapshot.id
	err = c.fromAny(ctx, h, func(ctx context.Context, node string) error {
		response, err := c.snapshot.router.AskNode(ctx, node, q.Append(nil))
		if err != nil {
			return err
		}
		page, err := transport.DecodePage(response)
		if err != nil {
			return err
		}
		if len(page.Items) == 0 || len(page.Items) > most {
			return fmt.Errorf("a page has %d items, expected 1 to %d", len(page.Items), most)
		}
		items = page.Items
		return nil
	})
	return items, err
}

// Scan yields the items of a range in order. shards must include every shard that may have keys in the range. ro.Limit is only a
// hint.
func (c *Cut) Scan(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		if r.Empty() {
			return
		}
		cursors, err := c.openCursors(ctx, shards, r, ro)
		if err != nil {
			yield(base.Item{}, err)
			return
		}
		for it, err := range reads.Overlay(transport.Merge(cursors, ro.Reverse), c.unappliedIn(r, ro.Reverse), ro.Reverse) {
			if ro.KeysOnly {
				it.Value = nil
			}
			if (err != nil || it.Exists()) && !yield(it, err) {
				return
			}
		}
	}
}

func (c *Cut) unappliedIn(r base.Range, reverse bool) []base.Item {
	var items []base.Item
	for key, it := range c.unapplied {
		if r.Contains(key) {
			it.Value = slices.Clone(it.Value)
			items = append(items, it)
		}
	}
	reads.Sort(items, reverse)
	return items
}

// openCursors returns one cursor for each set of shards with the same holders. Each cursor already has its first page.
func (c *Cut) openCursors(ctx context.Context, shards []base.ShardID, r base.Range, ro base.ReadOptions) ([]*transport.Cursor, error) {
	byHolders := map[*holders][]base.ShardID{}
	for _, id := range shards {
		byHolders[c.holders[id]] = append(byHolders[c.holders[id]], id)
	}
	read := base.ReadOptions{Reverse: ro.Reverse, KeysOnly: ro.KeysOnly, Now: c.now, Limit: min(cmp.Or(ro.Limit, firstPageItems), maxPageItems)}
	var cursors []*transport.Cursor
	group, opening := parallelReads(ctx)
	for h, shards := range byHolders {
		p := &pager{cut: c, from: h, request: transport.Request{Kind: transport.SnapshotPage, Shards: shards, Range: r, Read: read}}
		cursor := &transport.Cursor{Next: func() ([]base.Item, error) { return p.next(ctx) }}
		cursors = append(cursors, cursor)
		group.Go(func() (err error) {
			cursor.Items, err = p.next(opening)
			return err
		})
	}
	return cursors, group.Wait()
}

// pager fetches the pages of a scan. The nodes keep no state for it, so any holder can serve the next page.
type pager struct {
	cut     *Cut
	from    *holders
	request transport.Request // for the next page
	done    bool
}

func (p *pager) next(ctx context.Context) ([]base.Item, error) {
	q := &p.request
	if p.done || q.Range.Empty() {
		return nil, nil
	}
	items, err := p.cut.ask(ctx, p.from, *q, q.Read.Limit+1)
	if err != nil {
		return nil, err
	}
	last := items[len(items)-1]
	if !last.Exists() {
		p.done = true
		return items[:len(items)-1], nil
	}
	q.Range = q.Range.After(last.Key, q.Read.Reverse)
	q.Read.Limit = min(q.Read.Limit*pageGrowth, maxPageItems)
	return items, nil
}
