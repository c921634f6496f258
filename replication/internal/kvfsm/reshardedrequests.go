package kvfsm

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// maxReshardedRequests bounds the total number of copies that CopyRequests writes for requests without a home. It is the most that
// a cache with default options retains before base.Format070.
const maxReshardedRequests = 3_000_000

// CopyRequests copies the remembered requests into a new store with a different number of shards. A request's home is a stored
// hash, which modulo the shard count selects its shard. A request from before base.Format070 has no home, so it is copied to every
// shard that a retry could reach. Only the newest of those requests are copied.
func CopyRequests(ctx context.Context, from, into *storage.Store) error {
	shards := into.Identity().Shards
	classes := greatestCommonDivisor(from.Identity().Shards, shards)
	for class := range classes {
		records, _, err := newestHomeless(from, class, classes, maxReshardedRequests/shards)
		for shard := class; shard < shards && err == nil; shard += classes {
			if ctx.Err() != nil {
				return base.ContextEndedError(ctx)
			}
			err = ReplayRequests(into, base.ShardID(shard), records)
		}
		if err != nil {
			return err
		}
	}
	return moveToHomes(ctx, from, into)
}

// UncopiedRequests returns how many requests CopyRequests would omit for a store with the given number of shards.
func UncopiedRequests(from *storage.Store, shards int) (left int, _ error) {
	classes := greatestCommonDivisor(from.Identity().Shards, shards)
	for class := range classes {
		kept, all, err := newestHomeless(from, class, classes, maxReshardedRequests/shards)
		if err != nil {
			return 0, err
		}
		left += all - len(kept)
	}
	return left, nil
}

// newestHomeless collects the requests that have no home from the shards first, first+step and so on. It returns the newest
// limit of them, oldest first, and their total number.
func newestHomeless(store *storage.Store, first, step, limit int) (records []FeedRecord, all int, _ error) {
	trim := func() {
		slices.SortFunc(records, func(a, b FeedRecord) int { return cmp.Compare(a.Result.At, b.Result.At) })
		records = slices.Delete(records, 0, max(0, len(records)-limit))
	}
	for shard := first; shard < store.Identity().Shards; shard += step {
		for kv, err := range store.Space(base.ShardID(shard)).Values(storage.KindRequest, []byte{byID}, 0) {
			if err != nil {
				return nil, 0, err
			}
			if kv.Key[0] != byID {
				break
			}
			record := FeedRecord{Kind: FeedRequest}
			copy(record.Request[:], kv.Key[1:])
			if record.Result, err = logentry.DecodeRemembered(kv.Value); err != nil {
				return nil, 0, err
			}
			if record.Result.Home != 0 {
				continue
			}
			all++
			if records = append(records, record); len(records) >= 2*limit {
				trim()
			}
		}
	}
	trim()
	return records, all, nil
}

// moveToHomes copies each request that has a home to its one shard.
func moveToHomes(ctx context.Context, from, into *storage.Store) error {
	pending := make([][]FeedRecord, into.Identity().Shards)
	flush := func(shard int) error {
		if ctx.Err() != nil {
			return base.ContextEndedError(ctx)
		}
		records := pending[shard]
		pending[shard] = nil
		return ReplayRequests(into, base.ShardID(shard), records)
	}
	for record, err := range requestsByAge(from) {
		if err != nil {
			return err
		}
		if record.Result.Home == 0 {
			continue
		}
		shard := int(record.Result.Home % uint64(len(pending)))
		if pending[shard] = append(pending[shard], record); len(pending[shard]) < replayedPerBatch {
			continue
		}
		if err := flush(shard); err != nil {
			return err
		}
	}
	for shard := range pending {
		if err := flush(shard); err != nil {
			return err
		}
	}
	return nil
}

// indexCursor reads one index of one shard, a page at a time.
type indexCursor struct {
	space storage.Space
	keys  indexKeys
	page  []sequenceEntry // not empty while the cursor has entries
}

// fill reads the page that begins at a sequence number.
func (c *indexCursor) fill(from uint64) error {
	const pageEntries = 256
	c.page = nil
	for e, err := range c.keys.scan(c.space, from, pageEntries) {
		if err != nil {
			return err
		}
		c.page = append(c.page, e)
	}
	return nil
}

// requestsByAge yields the requests of all shards, oldest first. The order matters because a shard forgets requests in the order
// in which it stored them.
func requestsByAge(store *storage.Store) iter.Seq2[FeedRecord, error] {
	return func(yield func(FeedRecord, error) bool) {
		var cursors []*indexCursor // sorted so that the cursor with the oldest entry is last
		insert := func(c *indexCursor) {
			if len(c.page) == 0 {
				return
			}
			at, _ := slices.BinarySearchFunc(cursors, c, func(a, b *indexCursor) int { return cmp.Compare(b.page[0].at, a.page[0].at) })
			cursors = slices.Insert(cursors, at, c)
		}
		for shard := range base.ShardID(store.Identity().Shards) {
			for _, keys := range keysOfIndexes() {
				c := &indexCursor{space: store.Space(shard), keys: keys}
				if err := c.fill(0); err != nil {
					yield(FeedRecord{}, err)
					return
				}
				insert(c)
			}
		}
		for len(cursors) > 0 {
			c := cursors[len(cursors)-1]
			cursors = cursors[:len(cursors)-1]
			record, err := c.take()
			if (err != nil || record.Result != nil) && !yield(record, err) {
				return
			}
			insert(c)
		}
	}
}

// take returns the next request of the cursor. Its Result is nil if no result is stored for the index entry.
func (c *indexCursor) take() (FeedRecord, error) {
	e := c.page[0]
	result, _, err := Lookup(c.space, e.id)
	if c.page = c.page[1:]; err == nil && len(c.page) == 0 {
		err = c.fill(e.sequence + 1)
	}
	return FeedRecord{Kind: FeedRequest, Request: e.id, Result: result}, err
}

func greatestCommonDivisor(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
