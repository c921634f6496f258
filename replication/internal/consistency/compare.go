package consistency

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

const (
	// attempts is how often a piece is requested, with retryPause in between, before the replicas that have not answered are skipped.
	attempts   = 3
	retryPause = time.Second
	// maxMisses is after how many consecutive skipped replicas a node is not asked any more. Waiting for it on each of a thousand shards
	// would take too long.
	maxMisses = 3
	// manualPauseFactor is how long Compare pauses after a piece, as a multiple of the time that the piece took.
	manualPauseFactor = 1
)

// Compare compares the replicas of all shards. With an error it returns the result so far.
func (c *Checker) Compare(ctx context.Context) (base.Comparison, error) {
	r := c.newRun(manualPauseFactor)
	for _, shard := range c.shards {
		if err := r.compareShard(ctx, shard); err != nil {
			return r.result, err
		}
	}
	r.result.OK = len(r.result.Differences)+len(r.result.Skipped) == 0
	return r.result, nil
}

// run is the state of one comparison of some shards, on the node that coordinates it.
type run struct {
	*Checker
	pacer  *diskio.Pacer
	misses map[string][]error // the errors of each node since its last answer
	result base.Comparison
}

func (c *Checker) newRun(pauseFactor int) *run {
	empty := base.Comparison{Differences: []base.Difference{}, Skipped: []base.SkippedReplica{}}
	return &run{Checker: c, pacer: diskio.NewPacer(pauseFactor), misses: map[string][]error{}, result: empty}
}

// compareShard compares the replicas of a shard, and adds the findings to the result. It starts over if a replica was skipped because
// the shard moved to other nodes meanwhile.
func (r *run) compareShard(ctx context.Context, shard base.ShardID) error {
	for attempt, before := 1, r.result; ; attempt++ {
		holders := r.cfg.Holders(shard)
		err := r.compareOn(ctx, shard, holders)
		onlySkips := len(r.result.Skipped) > len(before.Skipped) && len(r.result.Differences) == len(before.Differences)
		if err != nil || !onlySkips || attempt == attempts || slices.Equal(holders, r.cfg.Holders(shard)) {
			return err
		}
		r.result = before
	}
}

// compareOn compares the replicas of a shard on some nodes. It tells a node of a difference at once, because the rest of the shard may
// take an hour.
func (r *run) compareOn(ctx context.Context, shard base.ShardID, holders []string) error {
	t, sent := newTally(shard, holders, &r.result), map[string]verdict{}
	if t.replicas == 0 {
		return fmt.Errorf("%w: this node does not know the replicas of %s", base.ErrUnavailable, describe([]base.ShardID{shard}))
	}
	for _, node := range t.nodes {
		if misses := r.misses[node]; len(misses) >= maxMisses {
			t.skip(node, misses[len(misses)-1].Error())
		}
	}
	for t.more() {
		began := time.Now()
		if err := r.comparePiece(ctx, t); err != nil {
			return err
		}
		r.sendNewVerdicts(ctx, t, sent)
		r.pacer.Throttle(time.Since(began), ctx.Done())
	}
	t.finish()
	r.sendNewVerdicts(ctx, t, sent)
	return nil
}

// comparePiece fetches the digests of the tally's next piece, and adds them to the tally.
func (r *run) comparePiece(ctx context.Context, t *tally) error {
	replies, err := r.askWithRetries(ctx, t)
	if err != nil {
		return err
	}
	var digests []storage.Digest
	for _, one := range replies {
		if one.err != nil {
			r.misses[one.node] = append(r.misses[one.node], one.err)
			t.skip(one.node, one.err.Error())
			continue
		}
		delete(r.misses, one.node)
		digests = append(digests, one.digest)
	}
	if t.more() {
		t.add(digests)
	}
	return nil
}

// askWithRetries requests the digests of the next piece until all replicas answer, or the attempts are used up.
func (r *run) askWithRetries(ctx context.Context, t *tally) ([]reply, error) {
	for attempt := 1; ; attempt++ {
		replies, err := r.ask(ctx, t.shard, t.nodes, t.next)
		complete := err == nil
		for _, one := range replies {
			complete = complete && one.err == nil
		}
		switch {
		case ctx.Err() != nil:
			return nil, base.ContextEndedError(ctx)
		case attempt == attempts && err != nil: // %v, because it does not matter to the caller whether the marker was applied
			return nil, fmt.Errorf("%w: %s is not accepting writes, so its replicas cannot be compared: %v", base.ErrUnavailable, describe([]base.ShardID{t.shard}), err)
		case attempt == attempts || complete:
			return replies, nil
		}
		backoff.Sleep(ctx, retryPause)
	}
}

// sendNewVerdicts sends each node its verdict from the tally, unless told shows that it was already sent. It updates told.
func (r *run) sendNewVerdicts(ctx context.Context, t *tally, sent map[string]verdict) {
	for node, v := range t.verdicts {
		if before, found := sent[node]; found && before == v {
			continue
		}
		sent[node] = v
		name := describe([]base.ShardID{t.shard})
		if v != same {
			r.cfg.Logger.Error("a replica differs from others", "of", name, "on", node, "outvoted", v == outvoted)
		}
		if err := r.send(ctx, node, verdicts{t.shard: v}); err != nil && ctx.Err() == nil {
			r.cfg.Logger.Warn("failed to send a comparison result to a node", "of", name, "on", node, "error", err)
		}
	}
}

func (r *run) send(ctx context.Context, node string, v verdicts) error {
	request := (&transport.Request{Kind: transport.Verdict, Bytes: v.encode()}).Append(nil)
	for attempt := 1; ; attempt++ {
		call, cancel := context.WithTimeout(ctx, readyTimeout)
		_, err := r.cfg.Router.AskNode(call, node, request)
		if cancel(); err == nil || attempt == attempts || !backoff.Sleep(ctx, retryPause) {
			return err
		}
	}
}
