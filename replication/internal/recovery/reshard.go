package recovery

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

// reshardPage is how much is copied in one batch.
const reshardPage = 1 << 20

// Reshard fills a new store with the records of a node by itself that has another number of shards. They keep their versions
// and times of expiry, and later versions are higher. It also copies the newest remembered requests.
func Reshard(ctx context.Context, from, into *storage.Store) error {
	for i := range from.Identity().Shards {
		if err := copyRecords(ctx, from, into, base.ShardID(i)); err != nil {
			return err
		}
	}
	if err := kvfsm.CopyRequests(ctx, from, into); err != nil {
		return err
	}
	b := into.NewBatch()
	defer b.Release()
	for kv, err := range from.Space(storage.NodeShard).Values(storage.KindMeta, nil, 0) {
		if err != nil {
			return err
		}
		b.Set(storage.NodeShard, storage.KindMeta, kv.Key, kv.Value) // the newest version is there
	}
	return kvfsm.Save(b)
}

// copyRecords copies the records of one shard to where they belong.
func copyRecords(ctx context.Context, from, into *storage.Store, id base.ShardID) error {
	snap, err := from.NewSnapshot()
	if err != nil {
		return err
	}
	defer snap.Close()
	scan := snap.Scan()
	defer scan.Close()
	req := storage.PageRequest{Shard: id, Range: base.All(), MaxBytes: reshardPage}
	for {
		items, more, err := scan.Page(ctx, nil, req)
		if err != nil {
			return err
		}
		if err := putAll(into, items); err != nil || !more {
			return err
		}
		req.After = items[len(items)-1].Key
	}
}

func putAll(into *storage.Store, items []base.Item) error {
	b := into.NewBatch()
	defer b.Release()
	for _, item := range items {
		rec := storage.Record{Version: item.Version, Value: item.Value}
		if !item.ExpiresAt.IsZero() {
			rec.ExpiresAt = uint64(item.ExpiresAt.UnixMicro())
		}
		b.Put(shard.Of(item.Key.Primary, into.Identity().Shards), item.Key, rec)
	}
	return kvfsm.Save(b)
}
