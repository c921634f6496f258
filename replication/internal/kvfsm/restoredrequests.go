package kvfsm

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

const (
	// replayedPerBatch keeps a batch of replayed requests well below the size of a memtable.
	replayedPerBatch = 1000
	// maxReshardedRequests bounds the copies that CopyRequests writes, in all shards together. It is what a cache with default
	// options retains at most.
	maxReshardedRequests = 3_000_000
)

// markRestored restarts the retention of the remembered requests. A restore often takes longer than that retention, and clients
// can retry only afterwards.
func (l *requestLog) markRestored(b *storage.Batch, shard base.ShardID) {
	if l.first < l.next {
		b.Set(shard, storage.KindRequest, []byte{byRestore}, wire.AppendUint64(nil, l.next))
	}
}

// loadRestored reads what markRestored has written.
func (l *requestLog) loadRestored(space storage.Space) error {
	l.restored.Store(0)
	value, found, err := space.Value(storage.KindRequest, []byte{byRestore})
	if err != nil || !found {
		return err
	}
	r := wire.NewReader(value)
	l.restored.Store(r.Uint64())
	if err := r.Close(); err != nil {
		return fmt.Errorf("%w: request index of a shard: %w", base.ErrCorrupt, err)
	}
	return nil
}

// hasRestored reports whether any request from before a restore is still remembered.
func (l *requestLog) hasRestored() bool { return l.oldest.Load() < l.restored.Load() }

// ReplayRequests applies FeedRequest and FeedForget records, in order, to a shard of a store that is not running. The shard may
// already have some of the requests.
func ReplayRequests(store *storage.Store, shard base.ShardID, records []FeedRecord) error {
	if len(records) == 0 {
		return nil
	}
	var l requestLog
	if err := l.open(store.Space(shard)); err != nil {
		return err
	}
	for chunk := range slices.Chunk(records, replayedPerBatch) {
		if err := l.replay(store, shard, chunk); err != nil {
			return err
		}
	}
	return nil
}

func (l *requestLog) replay(store *storage.Store, shard base.ShardID, records []FeedRecord) error {
	err := store.Writable()
	b := store.NewBatch()
	defer b.Release()
	for i := 0; i < len(records) && err == nil; i++ {
		if r := &records[i]; r.Kind == FeedForget {
			err = l.forgetUpTo(b, shard, r.ForgetTo)
		} else {
			err = l.replace(b, shard, r.Request, *r.Result)
		}
	}
	if err != nil {
		return err
	}
	l.markRestored(b, shard)
	if b.Empty() {
		return nil
	}
	return b.Apply()
}

// replace remembers a request in place of any other that has used its ID. That leaves a hole in the sequence.
func (l *requestLog) replace(b *storage.Batch, shard base.ShardID, id base.RequestID, entry logentry.Remembered) error {
	buf, found, err := b.Value(shard, storage.KindRequest, idKey(id))
	if err != nil {
		return err
	}
	if found {
		old, err := logentry.DecodeRemembered(buf)
		if err != nil || old.At >= entry.At { // the base has this use of the ID, or a later one
			return err
		}
		b.Unset(shard, storage.KindRequest, sequenceKey(old.Sequence))
	}
	l.add(b, shard, id, &entry)
	return nil
}

// forgetUpTo forgets the oldest requests, as long as they were remembered at or before a version.
func (l *requestLog) forgetUpTo(b *storage.Batch, shard base.ShardID, to base.Version) error {
	for l.first < l.next {
		oldest, err := l.upTo(b, shard, l.first)
		if err != nil || len(oldest) > 0 && oldest[0].at > to {
			return err
		}
		l.forget(b, shard, l.first, oldest)
	}
	return nil
}

// CopyRequests copies the newest remembered requests into a new store with another number of shards. A request's shard is a hash
// modulo the shard count, and the hash is not stored. So each request goes to every shard that a retry could reach.
func CopyRequests(ctx context.Context, from, into *storage.Store) error {
	shards := into.Identity().Shards
	classes := greatestCommonDivisor(from.Identity().Shards, shards)
	for class := range classes {
		records, err := newestRequests(from, class, classes, maxReshardedRequests/shards)
		for shard := class; shard < shards && err == nil; shard += classes {
			if ctx.Err() != nil {
				return base.GivenUp(ctx)
			}
			err = ReplayRequests(into, base.ShardID(shard), records)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// UncopiedRequests returns how many requests CopyRequests leaves out for a store with so many shards.
func UncopiedRequests(from *storage.Store, shards int) (left int, _ error) {
	counts := make([]int, greatestCommonDivisor(from.Identity().Shards, shards))
	for shard := range from.Identity().Shards {
		var l requestLog
		if err := l.open(from.Space(base.ShardID(shard))); err != nil {
			return 0, err
		}
		counts[shard%len(counts)] += int(l.count.Load())
	}
	for _, count := range counts {
		left += max(0, count-maxReshardedRequests/shards)
	}
	return left, nil
}

// newestRequests returns up to limit requests of the shards first, first+step and so on, oldest first.
func newestRequests(store *storage.Store, first, step, limit int) (records []FeedRecord, _ error) {
	trim := func() {
		slices.SortFunc(records, func(a, b FeedRecord) int { return cmp.Compare(a.Result.At, b.Result.At) })
		records = slices.Delete(records, 0, max(0, len(records)-limit))
	}
	for shard := first; shard < store.Identity().Shards; shard += step {
		for kv, err := range store.Space(base.ShardID(shard)).Values(storage.KindRequest, []byte{byID}, 0) {
			if err != nil {
				return nil, err
			}
			if kv.Key[0] != byID {
				break
			}
			record := FeedRecord{Kind: FeedRequest}
			copy(record.Request[:], kv.Key[1:])
			if record.Result, err = logentry.DecodeRemembered(kv.Value); err != nil {
				return nil, err
			}
			records = append(records, record)
			if len(records) >= 2*limit {
				trim()
			}
		}
	}
	trim()
	return records, nil
}

func greatestCommonDivisor(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
