package node

import (
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// wantedShards returns how many shards a directory with storage.Identity.Splittable should have now.
func (cfg *Config) wantedShards() int {
	switch {
	case cfg.Shards != 0:
		return cfg.Shards
	case cfg.Cluster != nil && len(cfg.Cluster.Peers) == 0: // a standalone directory cannot join peers, so there is no point in splitting it then
		return storage.DefaultShards
	}
	return 1
}

// splitIfWanted splits the single shard of a standalone node that becomes a cluster, or that is opened with a shard count. A primary
// and its standby need the same count, so a node that is part of such a pair keeps its single shard.
func (n *Node) splitIfWanted(ctx context.Context, store *storage.Store) error {
	shards, log := n.cfg.wantedShards(), n.cfg.Logger
	if shards == 1 {
		return nil
	}
	fenced, err := replication.IsFenced(store)
	if err != nil {
		return err
	}
	if fenced || n.cfg.Standby.Paired() {
		log.Warn("keeping one shard, because both sites of a pair need the same count; more nodes add no capacity until you restore with --shards")
		return nil
	}
	began := time.Now()
	log.Info("splitting the data into shards", "shards", shards)
	err = replication.Split(ctx, store, shards, func(bytes int64) { log.Info("splitting the data into shards", "done_mib", bytes>>20) })
	if err != nil {
		return fmt.Errorf("split the data into %d shards, which needs time and room for a second copy (Shards: 1 keeps one shard): %w", shards, err)
	}
	log.Info("split the data into shards", "shards", shards, "took", time.Since(began).Round(time.Millisecond))
	return nil
}
