package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

const (
	// fastSettle is how fast settle must be before groups are sealed, because it runs again while their shards are paused.
	fastSettle = sealTimeout / 3
	// settleFastTimeout bounds how long settleFast waits for disks that are busy.
	settleFastTimeout = 30 * time.Second
)

// settle makes every node that holds shards flush all applied writes to disk. If condition is not nil, settle fails unless every
// replica of every serving group met the condition before the flush.
func (c *Cluster) settle(ctx context.Context, state *catalog.State, condition func(replication.GroupState) bool) error {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	holders := placement.Holders(state)
	answers := make([][]replication.GroupState, len(holders))
	var all errgroup.Group
	for i, node := range holders {
		all.Go(func() (err error) {
			if answers[i], err = c.host.Load().Settle(ctx, node); err != nil {
				err = fmt.Errorf("node %s: %w", node, err)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil || condition == nil {
		return err
	}
	for _, rec := range state.Serving() {
		for _, r := range rec.Replicas {
			i := slices.Index(holders, r.Node)
			met := func(s replication.GroupState) bool { return s.Group == rec.Group && s.Replica == r.ID && condition(s) }
			if i < 0 || !slices.ContainsFunc(answers[i], met) {
				return fmt.Errorf("%w: replica %d of group %d on node %s lags behind", base.ErrUnavailable, r.ID, rec.Group, r.Node)
			}
		}
	}
	return nil
}

// settleFast repeats settle until one round is fast, and no replica is behind the newest clock that its group had in the previous
// round. Each round leaves less to flush. On busy disks, the first round can take seconds.
func (c *Cluster) settleFast(ctx context.Context, state *catalog.State) error {
	ctx, cancel := context.WithTimeout(ctx, settleFastTimeout)
	defer cancel()
	newest := map[base.GroupID]base.Version{} // each group's newest clock in the previous round
	for first := true; ; first = false {
		began, lags, clocks := time.Now(), false, maps.Clone(newest)
		err := c.settle(ctx, state, func(s replication.GroupState) bool {
			lags = lags || s.Clock < newest[s.Group]
			clocks[s.Group] = max(clocks[s.Group], s.Clock)
			return true
		})
		newest = clocks
		switch {
		case err == nil && !lags && !first && time.Since(began) <= fastSettle:
			return nil
		case err != nil && !errors.Is(err, context.DeadlineExceeded):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("%w: a disk or network is too slow to split or merge groups; check the alerts and stop any slow node", base.ErrUnavailable)
		}
	}
}
