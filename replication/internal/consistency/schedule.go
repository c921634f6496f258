package consistency

import (
	"context"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// period is the time over which the comparisons of all shards are spread.
	period = 24 * time.Hour
	// overdueAfter is how long a replica may go without a verdict before its node raises an alert.
	overdueAfter = 3 * period
	// scheduleCheckInterval is how often a node checks for shards that are due.
	scheduleCheckInterval = time.Minute
	// repeatAfter is the pause after a comparison that has failed, or found a difference.
	repeatAfter = 10 * time.Minute
	// scheduledPauseFactor is how long Run pauses after a piece, as a multiple of the time that the piece took. A tenth of a processor still
	// compares about a terabyte in a period.
	scheduledPauseFactor = 9
)

// Run compares the shards that are due, until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	tried := make([]time.Time, len(c.shards))
	for backoff.Sleep(ctx, scheduleCheckInterval) {
		r := c.newRun(scheduledPauseFactor)
		for i, shard := range c.shards {
			var err error
			if holders := c.cfg.Holders(shard); len(holders) == 1 || len(holders) > 1 && !slices.Contains(holders, c.cfg.Node) {
				err = c.record(verdicts{shard: same}) // this node has nothing to compare
			} else if time.Since(tried[i]) >= repeatAfter && c.isDue(i) {
				err = r.compareShard(ctx, shard)
				tried[i] = time.Now()
			}
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				c.cfg.Logger.Warn("replica comparison failed", "of", describe([]base.ShardID{shard}), "error", err)
			}
		}
	}
}

// isDue reports whether this node has to compare the i-th shard: as its leader, or to learn whether its replica still differs.
func (c *Checker) isDue(i int) bool {
	v, at := c.state(c.shards[i])
	return v != same || time.Now().After(nextTurn(at, i, len(c.shards))) && c.cfg.Leads(c.shards[i])
}

// nextTurn returns the first scheduled comparison of the i-th of n shards after a time. Each shard has a fixed time of the day, so that
// neither restarts nor elections keep postponing it.
func nextTurn(after time.Time, i, n int) time.Time {
	turn := period / time.Duration(2*n) * time.Duration(2*i+1)
	return after.Add(period - (time.Duration(after.UnixNano())-turn)%period)
}
