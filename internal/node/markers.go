package node

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/eviction"
	"github.com/distributedcache/cache/replication"
)

// markerTimeout bounds the delay of an eviction by the shards that hold its victims' markers.
const markerTimeout = time.Second

// markerClearing deletes a loader's not-found marker before the value that hides it is evicted. The two are usually on
// different shards, so the state machine cannot do that.
type markerClearing struct {
	eviction.Shards
	host *replication.Host
}

// Evict implements eviction.Shards. It evicts even if the markers are unreachable, so that the bound holds. Such a marker
// is older than the victim, and so is among the next to be evicted from its own shard.
func (s markerClearing) Evict(ctx context.Context, shard base.ShardID, victims []eviction.Victim) error {
	var leases []base.Key
	for _, victim := range victims {
		for _, item := range victim.Items {
			if !base.IsLease(item.Key.Primary) {
				leases = append(leases, base.LeaseKey(item.Key))
			}
		}
	}
	if len(leases) > 0 {
		s.deleteLeases(ctx, leases)
	}
	return s.Shards.Evict(ctx, shard, victims)
}

// EvictPrimary implements eviction.Shards.
func (s markerClearing) EvictPrimary(ctx context.Context, shard base.ShardID, primary string) error {
	lease := base.LeaseKey(base.K(primary, ""))
	bounded, cancel := context.WithTimeout(ctx, eviction.RuleLease/2) // the rest is for the primary
	defer cancel()
	_ = s.Shards.EvictPrimary(bounded, s.host.ShardOf(lease), lease.Primary) // as in Evict, a failure stops nothing
	return s.Shards.EvictPrimary(ctx, shard, primary)
}

// deleteLeases also ends running loads, whose results are older than the victims.
func (s markerClearing) deleteLeases(ctx context.Context, leases []base.Key) {
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	items, err := s.host.MultiGet(ctx, leases, base.ReadOptions{})
	if err != nil {
		return
	}
	var deletes []base.Write
	for _, item := range items {
		if item.Exists() {
			deletes = append(deletes, base.Write{Kind: base.WriteDelete, Key: item.Key})
		}
	}
	s.host.IndependentWrites(ctx, deletes)
}
