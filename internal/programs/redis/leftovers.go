package redis

import (
	"cmp"
	"iter"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// Removing a collection leaves its pages for the sweeper. This file hides them meanwhile.

func pagesOf(primary string) cache.Range { return cache.Primary(primary).Prefix(collection.Marker) }

// beforePages and afterPages narrow a range within one primary.
func beforePages(r cache.Range) cache.Range { return r.Between("", collection.Marker) }
func afterPages(r cache.Range) cache.Range {
	return r.Between(pagesOf(r.Start.Primary).End.Secondary, "")
}

// scanItems scans a range within one primary. If it meets a page, it continues with rest(r), so it may
// yield more than the limit in opts.
func (t *txn) scanItems(r cache.Range, rest func(cache.Range) cache.Range, opts ...cache.ReadOption) iter.Seq[cache.Item] {
	return func(yield func(cache.Item) bool) {
		metPage := false
		for item := range t.scan(r, opts...) {
			metPage = collection.IsPage(item.Key.Secondary)
			if metPage || !yield(item) {
				break
			}
		}
		if metPage {
			t.found--
			t.scan(rest(r), opts...)(yield)
		}
	}
}

// fieldsAroundPages yields the fields of a key. It takes two scans, to avoid the many tombstones that a
// queue leaves in the range of pages.
func (t *txn) fieldsAroundPages(key string, opts ...cache.ReadOption) iter.Seq[cache.Item] {
	return func(yield func(cache.Item) bool) {
		fields := cache.Primary(key).Between("\x00", "")
		for _, r := range []cache.Range{beforePages(fields), afterPages(fields)} {
			for item := range t.scan(r, opts...) {
				if !yield(item) {
					return
				}
			}
		}
	}
}

// peek returns the first item of a primary at or after from. It reads slightly beyond the primary, so
// that eviction does not count it as a use, and therefore needs the cache's own permissions.
func (t *txn) peek(from cache.Key, opts ...cache.ReadOption) cache.Item {
	r := cache.Range{Start: from, End: cache.K(from.Primary+"\x00", "\x00")}
	for item := range t.scan(r, append(opts, cache.Limit(1))...) {
		if item.Key.Primary == from.Primary {
			return item
		}
	}
	return cache.Item{}
}

// exists reports whether a primary has anything but pages. Like peek, it does not count as a use.
func (t *txn) exists(primary string) bool {
	first := t.peek(cache.K(primary, ""), cache.KeysOnly())
	if collection.IsPage(first.Key.Secondary) {
		first = t.peek(pagesOf(primary).End, cache.KeysOnly())
	}
	return first.Exists()
}

// withoutLeftovers removes from sorted primaries those that have nothing but pages. Only the ones
// in the registry need to be examined.
func (s *Server) withoutLeftovers(primaries []string) ([]string, error) {
	if len(primaries) == 0 {
		return nil, nil
	}
	ctx, cancel := s.timeout()
	defer cancel()
	t := txn{r: direct{ctx, s.cache}}
	records := cache.Primary(collection.Registry).Between(primaries[0], primaries[len(primaries)-1]+"\x00")
	for record := range t.scan(records, cache.KeysOnly()) {
		i, listed := slices.BinarySearch(primaries, record.Key.Secondary)
		if !listed {
			continue
		}
		if !t.exists(primaries[i]) {
			primaries = slices.Delete(primaries, i, i+1)
		}
	}
	return primaries, t.err
}

// visiblePrimaries yields the primaries in r that are Redis keys. Its caller expects to need limit of them,
// or all for 0.
func (t *txn) visiblePrimaries(r cache.Range, limit int) iter.Seq[string] {
	d, ok := t.r.(direct)
	if !ok {
		return t.primariesInTx(r, max(cmp.Or(limit, scanBatch), 32))
	}
	const batchSize = 512 // shares one read of the registry, and one request timeout
	return func(yield func(string) bool) {
		var batch []string
		flush := func() bool {
			visible, err := t.s.withoutLeftovers(batch)
			t.fail(err)
			batch = nil
			for _, primary := range visible {
				if t.err != nil || !yield(primary) {
					return false
				}
			}
			return t.err == nil
		}
		for more := true; more; {
			listed, last := 0, ""
			for last = range t.primaries(d, r, limit) {
				listed++
				batch = append(batch, last)
				if len(batch) == batchSize && !flush() {
					return
				}
			}
			r = rangeAfter(r, last)
			more = flush() && limit > 0 && listed >= limit
		}
	}
}
