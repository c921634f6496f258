package reads

import (
	"context"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// primaryOverhead is the number of bytes that a primaryCache counts for each primary, since most primaries may have no items.
const primaryOverhead = 64

// primaryCache has the whole primaries that a remote view has prefetched. It keeps two generations of up to maxFetchedBytes, so it
// never forgets what was just fetched. The zero value is empty.
type primaryCache struct {
	newer map[string][]base.Item
	older map[string][]base.Item
	bytes int // of newer
}

func (c *primaryCache) get(primary string) (_ []base.Item, found bool) {
	if items, found := c.newer[primary]; found {
		return items, true
	}
	items, found := c.older[primary]
	return items, found
}

func (c *primaryCache) put(primary string, items []base.Item) {
	if c.newer == nil || c.bytes > maxFetchedBytes {
		*c = primaryCache{newer: map[string][]base.Item{}, older: c.newer}
	}
	c.newer[primary] = items
	c.bytes += primaryOverhead + len(primary) + itemBytes(items)
}

func itemBytes(items []base.Item) (bytes int) {
	for i := range items {
		bytes += items[i].Key.Bytes() + len(items[i].Value)
	}
	return bytes
}

// Prefetch fetches those of the given primaries that are small and on other nodes, with few requests to each remote view. Later reads
// of them need no request. The primaries must be valid.
func (v *View) Prefetch(ctx context.Context, primaries iter.Seq[string]) error {
	if v.remote == nil {
		return nil
	}
	byShard := map[base.ShardID][]string{}
	var shards []base.ShardID
	for primary := range primaries {
		shard := v.r.ShardOf(base.Key{Primary: primary})
		if v.IsLocal(shard) {
			continue
		}
		if byShard[shard] == nil {
			shards = append(shards, shard)
		}
		byShard[shard] = append(byShard[shard], primary)
	}
	if len(shards) == 0 {
		return nil
	}
	if err := v.lost(); err != nil {
		return err
	}
	_, err := v.remote.each(ctx, shards, func(rv *remoteView) error {
		var own []string
		for _, shard := range rv.shards {
			own = append(own, byShard[shard]...)
		}
		return rv.prefetch(ctx, own)
	})
	return err
}

// prefetch fetches the small ones among the primaries into rv.primaries. It stops early rather than evict what it has just fetched.
// It modifies the slice.
func (rv *remoteView) prefetch(ctx context.Context, primaries []string) error {
	primaries = slices.DeleteFunc(primaries, func(primary string) bool {
		_, found := rv.primaries.get(primary)
		return found
	})
	for fetched := 0; len(primaries) > 0 && fetched < maxFetchedBytes; {
		queries := make([]transport.SpanQuery, min(len(primaries), transport.MaxSpans))
		for i := range queries {
			queries[i] = wholePrimary(primaries[i])
		}
		reply, err := rv.send(ctx, nil, queries, 0)
		if err != nil {
			return err
		}
		answered, bytes := 0, 0
		for ; answered < len(queries) && bytes < maxReplyBytes; answered++ { // the other node skipped the queries after its reply was full
			if span := reply.Spans[answered]; !span.More {
				rv.primaries.put(primaries[answered], span.Items)
				bytes += itemBytes(span.Items)
			}
		}
		primaries = primaries[answered:]
		fetched += bytes
	}
	return nil
}

// wholePrimary returns the query for all items of a primary, if it is small.
func wholePrimary(primary string) transport.SpanQuery {
	return transport.SpanQuery{Range: base.Primary(primary), Items: smallPrimaryItems, IfSmall: true}
}

// spansWith returns the fetched spans to search for the items of a primary.
func (rv *remoteView) spansWith(primary string) []fetchedSpan {
	if items, found := rv.primaries.get(primary); found {
		return []fetchedSpan{{base.Primary(primary), items}}
	}
	return rv.spans
}

const (
	// After missesBeforeNeighbors requests in a row for single keys of one primary, each also fetches up to maxNeighbors following keys.
	missesBeforeNeighbors = 4
	maxNeighbors          = 64
	// neighborReward is how many bytes may be fetched for each byte that was then read.
	neighborReward = 4
)

// neighbors decides when to read ahead in a large primary, such as the pages of a Redis collection. It stops once wasted reaches
// maxFetchedBytes.
type neighbors struct {
	primary string
	misses  int
	wasted  int // bytes fetched, minus neighborReward times the bytes of them that were read
}

// query notes a request for one key. It returns the range to fetch with it, if any.
func (n *neighbors) query(key base.Key) (_ transport.SpanQuery, wanted bool) {
	if n.primary != key.Primary {
		n.primary, n.misses = key.Primary, 0
	}
	n.misses++
	following := base.Primary(key.Primary).After(key, false)
	return transport.SpanQuery{Range: following, Items: maxNeighbors}, n.misses > missesBeforeNeighbors && n.wasted < maxFetchedBytes
}
