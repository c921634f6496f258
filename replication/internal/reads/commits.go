package reads

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// expectCommitsMargin is added to the period of each call of ExpectCommits, because further calls are likely to follow.
const expectCommitsMargin = time.Second

// ExpectCommits is for callers that will depend on the progress of local replicas during a period, without running a read barrier.
// Leaders normally delay their commit notices, the messages that only carry a new commit index; during the period they send them to
// this node at once. If a leader may still be holding a notice, ExpectCommits requests it and waits, but no longer than the notice
// could be delayed. It affects only latency.
func (r *Reader) ExpectCommits(ctx context.Context, shards []base.ShardID, period time.Duration) {
	var now time.Time
	var last *Group
	var behind []*Group
	for _, id := range shards {
		g := r.Shard(id).Group()
		if g == nil || g == last {
			continue
		}
		if last == nil {
			now = time.Now()
		}
		if last = g; g.expectCommits(now, period+expectCommitsMargin) {
			behind = append(behind, g)
		}
	}
	if len(behind) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transport.MaxCommitDelay)
	defer cancel()
	for _, round := range last.node.joinRounds(behind) {
		_ = round.wait(ctx) // the caller does not rely on the barrier
	}
}

// expectCommits reports whether the leader may hold a commit notice for the local replica.
func (g *Group) expectCommits(now time.Time, period time.Duration) bool {
	r, engine := g.Readable(), g.node.Engine
	if r == nil || !engine.ExpectCommits(g.ID, now, period) {
		return false
	}
	leader := g.Leader()
	return leader != 0 && leader != r.ID && engine.HasUnapplied(g.ID, r.ID)
}
