package recovery

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

// reshardPage is how many bytes of records are copied in one batch.
const reshardPage = 1 << 20

// Reshard copies the records of a standalone store into a new store with a different number of shards. The records keep their
// versions and expiry times, and later writes get higher versions. It also copies the stored results of the newest request IDs.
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
		b.Set(storage.NodeShard, storage.KindMeta, kv.Key, kv.Value) // the node's metadata includes the newest version
	}
	return kvfsm.Save(b)
}

// copyRecords copies the records of one shard to their shards in the new store.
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
