package replication

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// RestorePoint returns a version that covers all writes acknowledged before the call, and none that begins after it.
// The clocks of groups differ, so it reads each with an empty command, and then advances all to the highest.
func (h *Host) RestorePoint(ctx context.Context) (base.Version, error) {
	var point base.Version
	for round := 0; ; round++ {
		clocks, err := h.tickGroups(ctx)
		if err != nil {
			return 0, err
		}
		if round == 0 {
			point = slices.Max(clocks)
		}
		if slices.Min(clocks) >= point {
			return point, nil
		}
		h.clock.Reach(point)
		if round > 0 { // wait for the leaders' clocks, which cap the timestamps of other nodes
			backoff.Sleep(ctx, backoff.Delay(10*time.Millisecond, time.Second, round))
		}
		if ctx.Err() != nil {
			return 0, base.ContextEndedError(ctx)
		}
	}
}

func (h *Host) shardOfEachGroup() []base.ShardID {
	shards := []base.ShardID{0} // a standalone node has one clock
	if h.raft != nil {
		seen := map[base.GroupID]bool{h.GroupOf(0): true}
		for _, s := range h.Shards {
			if group := h.GroupOf(s.ID); !seen[group] {
				seen[group] = true
				shards = append(shards, s.ID)
			}
		}
	}
	return shards
}

// tickGroups commits an empty command in each group, and returns their versions.
func (h *Host) tickGroups(ctx context.Context) ([]base.Version, error) {
	shards := h.shardOfEachGroup()
	versions := make([]base.Version, len(shards))
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(h.parallel(len(shards)))
	for i, shard := range shards {
		all.Go(func() error {
			txn := &logentry.Txn{Parts: []logentry.Part{{Shard: shard}}}
			if err := h.propose(ctx, txn); err != nil {
				return err
			}
			versions[i] = txn.Result.Version
			return nil
		})
	}
	return versions, all.Wait()
}
