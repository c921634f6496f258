package loadgen

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
)

// peer is a node that a generator can run in, in this process or in another.
type peer = childnode.Peer[request, answer]

// request asks a node for the first of the fields that is set.
type request struct {
	Preload *task
	Load    *task
	Books   bool
	// Payments is the number of customers whose total is to be checked.
	Payments int
	// TPCC is the workload whose consistency conditions are to be checked.
	TPCC    *workload
	Leaders bool
	Stats   bool
}

// task is a node's share of the data or of the load: part Part of OutOf.
type task struct {
	Work        workload
	Part, OutOf int
	// From is when the measurement begins. All processes are on one machine, with one clock.
	From time.Time
}

type answer struct {
	Tally   *tally
	Books   accounts.Books
	Leaders map[string]int // number of shards that each node leads
	Storage cache.StorageStats
}

// nodes are silent: their answers say what has failed.
func nodes() childnode.Nodes[request, answer] {
	return childnode.Nodes[request, answer]{Answer: answerTo, Level: slog.LevelError + 1}
}

func answerTo(ctx context.Context, c *cache.Cache, q request) (a answer, err error) {
	switch {
	case q.Preload != nil:
		err = newTarget(c, &q.Preload.Work).preload(ctx, q.Preload)
	case q.Load != nil:
		a.Tally, err = runLoad(ctx, c, q.Load)
	case q.Books:
		a.Books, err = accounts.Sum(ctx, c)
	case q.Payments > 0:
		err = checkPayments(ctx, c, q.Payments)
	case q.TPCC != nil:
		_, err = q.TPCC.tpccIn(c).Check(ctx)
	case q.Leaders:
		a.Leaders, err = leaders(ctx, c)
	case q.Stats:
		var stats cache.Stats
		stats, err = c.Admin().Stats(ctx)
		a.Storage = stats.Storage
	}
	return a, err
}

// runLoad makes a node's share of the calls.
func runLoad(ctx context.Context, c *cache.Cache, share *task) (*tally, error) {
	t := newTarget(c, &share.Work)
	if t.work.Distribution == distLocal {
		stats, err := c.Admin().Stats(ctx)
		if err != nil {
			return nil, err
		}
		nodesOf := func(key cache.Key) []string { return c.Nodes(t.work.fill(key)) }
		if t.keys, err = localChooser(t.work.Keys, stats.Node, nodesOf); err != nil {
			return nil, err
		}
	}
	from := time.Now().Add(time.Until(share.From)) // with a monotonic clock, if it came from another process
	return newGenerator(t, share).run(ctx, window{from, from.Add(t.work.Duration)}), ctx.Err()
}

// leaders counts the shards that each node leads.
func leaders(ctx context.Context, c *cache.Cache) (map[string]int, error) {
	shards, err := c.Admin().Shards(ctx)
	led := map[string]int{}
	for _, s := range shards {
		if s.Leader == "" || s.State != "serving" {
			return nil, errors.New("a shard has no leader yet")
		}
		led[s.Leader]++
	}
	return led, err
}
