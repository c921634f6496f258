package replication

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// A caller has its answer at its deadline, also if so many transactions are being finished that it
// has to finish its own.
func TestCallerWithoutHelpersKeepsItsDeadline(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCallerWithoutHelpersKeepsItsDeadline) {
		return
	}
	c := onThree(t, 4)
	ctx := short(t)
	h := c.hostOf(3)
	keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)}
	for _, key := range keys {
		mustWrite(t, ctx, h, base.Write{Key: key, Value: []byte("v")})
	}
	l := h.raft
	for range cap(l.followUpSlots) {
		l.followUpSlots <- struct{}{}
	}
	c.onAsk(3, func(q *transport.Request, err error) error {
		if q.Kind == transport.Propose && q.Group == 1 {
			return fmt.Errorf("%w: nobody answers for this shard", base.ErrUnavailable)
		}
		return err
	})
	call, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		_, err := h.MultiWrite(call, []base.Write{{Key: keys[0], Value: []byte("w")}, {Key: keys[1], Value: []byte("w")}}, base.RequestID{})
		done <- err
	}()
	select {
	case err := <-done:
		if err == nil {
			t.Error("applied without one of its shards")
		}
	case <-time.After(15 * time.Second):
		t.Error("the call goes on long after its deadline")
	}
	var nobody askedFn = func(_ *transport.Request, err error) error { return err }
	c.nodes[3].remote.asked.Store(&nobody)
	for range cap(l.followUpSlots) {
		<-l.followUpSlots
	}
}

// Transactions whose anchor has lost its majority cannot be resolved. All others are.
func TestTransactionsBesideThoseThatCannotBeEnded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTransactionsBesideThoseThatCannotBeEnded) {
		return
	}
	const deadAnchor base.ShardID = 1
	c := newCluster(t, 6)
	c.clock, c.tune = testkit.NewClock(time.Time{}), withWatches
	c.found(func(id base.ShardID) []int {
		return map[bool][]int{true: {3, 4, 5}, false: {0, 1, 2}}[id == deadAnchor]
	})
	ctx, h := short(t), c.hostOf(0)
	for i := range 3 {
		testkit.Eventually(t, time.Minute, fmt.Sprintf("node %d to catch up", i), func() bool {
			return c.hostOf(i).Shard(0).Readable() != nil && c.hostOf(i).Shard(2).Readable() != nil
		})
	}
	mustWrite(t, ctx, h, base.Write{Key: keyOn(h, deadAnchor, 1), Value: []byte("v")})
	prepare := func(shard, anchor base.ShardID, n int) {
		t.Helper()
		by := logentry.Owner{Txn: base.NewRequestID(), Anchor: anchor, Deadline: base.VersionAt(c.clock.Now().Add(inflight.LockTimeout))}
		cmd := logentry.Command{
			Step: logentry.Step{Kind: logentry.StepPrepare, Owner: by}, Writes: []base.Write{{Key: keyOn(h, shard, n), Value: []byte("w")}},
		}
		txn := &logentry.Txn{Parts: []logentry.Part{{Shard: shard, Command: cmd}}}
		if err := h.raft.proposeCommand(ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
			t.Fatalf("prepare: %+v, %v", txn.Result, err)
		}
	}
	awaitEnd := beginWatch(t, h, keyOn(h, 0, 99))
	for n := range 6 {
		prepare(0, deadAnchor, 10+n)
	}
	prepare(0, 2, 1)
	prepare(2, 0, 1)
	c.stop(4)
	c.stop(5)
	c.clock.Advance(2 * inflight.LockTimeout)
	testkit.Eventually(t, time.Minute, "the end of those that can be ended", func() bool {
		for i := range 3 {
			for _, g := range c.hostOf(i).Shards {
				r := g.Replica()
				if r == nil {
					continue
				}
				for _, by := range r.Machine.Prepared() {
					if by.Anchor != deadAnchor {
						return false
					}
				}
			}
		}
		return true
	})
	awaitEnd(base.ErrUnavailable) // a watch of other keys cannot go on, and says so
	c.start(4)
	c.startReplica(4, ReplicaSpec{Group: deadAnchor.OwnGroup(), Replica: 5, Founders: []Member{
		{Replica: 4, Node: c.peers[3].Node}, {Replica: 5, Node: c.peers[4].Node}, {Replica: 6, Node: c.peers[5].Node},
	}})
	testkit.Eventually(t, time.Minute, "the end of the others", func() bool {
		for i := range 3 {
			if len(c.hostOf(i).Shards[0].Replica().Machine.Prepared()) > 0 {
				return false
			}
		}
		return true
	})
}

func withWatches(cfg *Config) {
	cfg.CallTimeout, cfg.History = base.CallTimeout(30*time.Second), History{Retention: time.Hour, MaxBytes: 1 << 30}
}

// beginWatch watches a key, and returns what waits until that watch ends with an error.
func beginWatch(t *testing.T, h *Host, key base.Key) (awaitEnd func(want error)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	next, stop := iter.Pull2(h.Watch(ctx, WatchRequest{Range: base.OneKey(key)}))
	t.Cleanup(func() { stop(); cancel() })
	_, err, _ := next()
	if err != nil {
		t.Fatal(err)
	}
	return func(want error) {
		for err == nil {
			_, err, _ = next()
		}
		if ctx.Err() != nil || !errors.Is(err, want) {
			t.Errorf("the watch has ended with %v", err)
		}
	}
}

// An outvoted anchor may have the record of a transaction that the majority has refused, so it commits no other shard.
func TestOutvotedAnchorCommitsNothing(t *testing.T) {
	if testkit.Simulate(t, TestOutvotedAnchorCommitsNothing) {
		return
	}
	c := newCluster(t, 3)
	c.clock = testkit.NewClock(time.Time{})
	c.foundOnThree()
	ctx, h := short(t), c.leader(1).host
	step := logentry.Step{Owner: logentry.Owner{Txn: base.NewRequestID(), Anchor: 1, Deadline: base.VersionAt(c.clock.Now().Add(time.Hour))}}
	for shard, kind := range []logentry.StepKind{logentry.StepPrepare, logentry.StepDecide} {
		step.Kind = kind
		cmd := logentry.Command{Step: step, Writes: []base.Write{{Key: keyOn(h, base.ShardID(shard), 1), Value: []byte("w")}}}
		txn := &logentry.Txn{Parts: []logentry.Part{{Shard: base.ShardID(shard), Command: cmd}}}
		if err := h.raft.proposeCommand(ctx, txn); err != nil || txn.Result.Status != logentry.StatusApplied {
			t.Fatalf("shard %d: %+v, %v", shard, txn.Result, err)
		}
		step.At, step.Shards = txn.Result.Version, []base.ShardID{1, 0}
	}
	h.Outvoted.Store(true)
	c.clock.Advance(2 * inflight.LockTimeout)
	time.Sleep(5 * time.Second) // the resolver has its turns
	if h.Status(0).Prepared != 1 {
		t.Fatal("the outvoted node has ended the transaction")
	}
	h.Outvoted.Store(false)
	testkit.Eventually(t, time.Minute, "the commit", func() bool { return h.Status(0).Prepared == 0 })
}
