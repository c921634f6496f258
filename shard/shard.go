package shard

import (
	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
)

// Of returns the shard of all keys with the given primary: the 64-bit xxHash of the primary, modulo the shard count.
// It panics unless 1 <= shards <= base.MaxShards. Shard counts are validated when a directory is opened.
func Of(primary string, shards int) base.ShardID {
	if shards < 1 || shards > base.MaxShards {
		panic("shard: count out of range")
	}
	return base.ShardID(xxhash.Sum64String(primary) % uint64(shards))
}
