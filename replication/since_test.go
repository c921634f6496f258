package replication

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// churnOrigins logs an entry for each of more origins than a group remembers, as that many processes would.
func churnOrigins(t *testing.T, c *cluster, shard base.ShardID, first uint64) {
	t.Helper()
	h := c.leader(shard).host
	g := h.raft.group(h.GroupOf(shard))
	for origin := range uint64(300) {
		e := logentry.Entry{Origin: first + origin, Sequence: 1, Floor: 1}
		e.Commands = []logentry.Command{{Stamp: h.raft.stamp(), Step: logentry.Step{Kind: logentry.StepDropRecords}}}
		if _, single := g.ID.Single(); !single {
			e.Places = []logentry.Place{{Shard: shard}}
		}
		if _, err := g.proposeForwarded(testkit.Context(t), e.Append(nil)); err != nil {
			t.Errorf("origin %d: %v", first+origin, err)
			return
		}
	}
}

// The response to a write is lost, and hundreds of other processes write before the node retries.
func TestRetryAfterChurnIsNotAppliedTwice(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		c, ctx := onThree(t, 4), testkit.Context(t)
		h := c.hostOf(3) // has no replica, so that each of its entries is a request
		key := keyOn(h, 0, 1)
		add := func() error {
			_, err := h.MultiWrite(ctx, []base.Write{{Kind: base.WriteAdd, Key: key, Add: new(base.Unbounded(1))}}, base.RequestID{})
			return err
		}
		check := func(want int) {
			t.Helper()
			if it, err := h.Get(ctx, 0, key, base.ReadOptions{}); err != nil || string(it.Value) != fmt.Sprint(want) {
				t.Fatalf("the counter is %q, want %d; %v", it.Value, want, err)
			}
		}
		var lose sync.Once
		c.onAsk(3, func(q *transport.Request, err error) error {
			if q.Kind == transport.Propose && err == nil {
				lose.Do(func() {
					churnOrigins(t, c, 0, 1000)
					err = &base.Error{Outcome: base.OutcomeUnknown, Err: base.ErrUnavailable}
				})
			}
			return err
		})
		if err := add(); !errors.Is(err, base.ErrIndeterminate) {
			t.Errorf("the write returned %v, want an unknown outcome", err)
		}
		check(1)

		churnOrigins(t, c, 0, 2000) // a node that was idle meanwhile notices nothing
		if err := add(); err != nil {
			t.Errorf("the next write: %v", err)
		}
		check(2)
	})(t)
}
