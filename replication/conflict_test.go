package replication

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// TestTheOlderWaits lets two transactions conflict. The older waits for the younger; a younger one
// releases its locks.
func TestTheOlderWaits(t *testing.T) {
	if testkit.Simulate(t, TestTheOlderWaits) {
		return
	}
	b := newStepsBench(t, 1)
	for name, ahead := range map[string]time.Duration{"for the younger": time.Second, "not for the older": -time.Second} {
		testkit.Part(t, name, func(t *testing.T) {
			b.write("old")
			now := max(base.VersionAt(b.clock.Now()), b.raftlog().NewestVersion())
			b.txn.Txn, b.txn.Anchor, b.at = base.NewRequestID(), 1, 0
			b.txn.Deadline = now + base.Version((inflight.LockTimeout + ahead).Microseconds())
			b.step(2, logentry.StatusApplied, logentry.StepPrepare)
			holds, refuses := b.any().Shards[0].Replica().Machine, b.any().Shards[2].Replica().Machine
			from := []uint64{holds.Index(), refuses.Index()}
			done := make(chan error, 1)
			go func() {
				_, err := b.any().MultiWrite(b.ctx, []base.Write{
					{Key: b.keys[2], Value: []byte("new")}, {Key: b.keys[0], Value: []byte("new")}, // the first key is on the anchor
				}, base.RequestID{})
				done <- err
			}()
			testkit.Eventually(t, time.Minute, "some attempts", func() bool { return refuses.Index() >= from[1]+5 })
			if entries := holds.Index() - from[0]; (entries == 1) != (ahead > 0) {
				t.Errorf("%d entries on the shard that lets it prepare", entries)
			}
			b.step(2, logentry.StatusApplied, logentry.StepAbort)
			if err := <-done; err != nil {
				t.Error(err)
			}
			b.drained()
		})
	}
}

// TestAllMeetOnTheSameKeys has transactions from all nodes write the same keys of all shards again
// and again. All succeed.
func TestAllMeetOnTheSameKeys(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAllMeetOnTheSameKeys) {
		return
	}
	const callers, each = 2, 3
	c := newClusterOn(t, 4, func(base.ShardID) []int { return []int{0, 1, 2} })
	ctx := testkit.Context(t)
	var writes []base.Write
	for _, id := range c.hostOf(0).AllShards {
		writes = append(writes, base.Write{Key: keyOn(c.hostOf(0), id, 1)})
	}
	var all sync.WaitGroup
	for i := range c.nodes {
		for n := range callers {
			all.Go(func() {
				for m := range each {
					mine := make([]base.Write, len(writes))
					for j := range writes {
						mine[j] = base.Write{Key: writes[j].Key, Value: fmt.Appendf(nil, "%d of caller %d of node %d", m, n, i)}
					}
					if _, err := c.hostOf(i).MultiWrite(ctx, mine, base.RequestID{}); err != nil {
						t.Errorf("%s: %v", mine[0].Value, err)
					}
				}
			})
		}
	}
	all.Wait()
	var keys []base.Key
	for i := range writes {
		keys = append(keys, writes[i].Key)
	}
	items, err := c.hostOf(3).MultiGet(ctx, keys, base.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, it := range items {
		if it.Version != items[0].Version || string(it.Value) != string(items[0].Value) {
			t.Errorf("%v has %q, %v has %q", it.Key, it.Value, items[0].Key, items[0].Value)
		}
	}
}

// An Update that conflicts on a key queues for it, and runs its function again when it is its turn.
// One that may run the function only once does not wait.
func TestUpdatesTakeTurns(t *testing.T) {
	if testkit.Simulate(t, TestUpdatesTakeTurns) {
		return
	}
	c := newCluster(t, 1)
	c.startAll()
	h, ctx := c.leader(0).host, testkit.Context(t)
	key := keyOn(h, 0, 1)
	ahead := h.updateQueue.Enqueue(nil, []base.Key{key})
	ran := make(chan int, 10)
	increment := func(attempts int) error {
		_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{MaxAttempts: attempts}, func(tx *Tx) error {
			items, err := tx.MultiGet([]base.Key{key})
			if err != nil {
				return err
			}
			ran <- len(items[0].Value)
			return tx.Write(base.Write{Key: key, Value: append(items[0].Value, '+')})
		})
		return err
	}
	done := make(chan error, 1)
	go func() { done <- increment(2) }()
	testkit.Eventually(t, time.Minute, "one in line", func() bool { return h.updateQueue.Len() == 2 })
	if err := increment(1); err != nil {
		t.Error("with one attempt: ", err)
	}
	ahead.Leave(nil)
	if err := <-done; err != nil {
		t.Error("with two attempts: ", err)
	}
	close(ran)
	var saw []int
	for n := range ran {
		saw = append(saw, n)
	}
	if !slices.Equal(saw, []int{0, 0, 1}) || h.updateQueue.Len() != 0 {
		t.Errorf("saw lists of %v, want 0, 0 and 1; %d are in line", saw, h.updateQueue.Len())
	}
}

// Many calls of Update change the same keys on two shards, from all nodes. None fails, and none is
// lost.
func TestUpdatesOfTheSameKeys(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestUpdatesOfTheSameKeys) {
		return
	}
	const callers, each = 4, 5
	c := newClusterOn(t, 4, func(base.ShardID) []int { return []int{0, 1, 2} })
	ctx := testkit.Context(t)
	keys := []base.Key{keyOn(c.hostOf(0), 0, 1), keyOn(c.hostOf(0), 1, 1)}
	var all sync.WaitGroup
	for i := range c.nodes {
		for range callers {
			all.Go(func() {
				for range each {
					_, err := c.hostOf(i).Update(ctx, base.DefaultLimits(), base.TxOptions{MaxAttempts: 1000}, func(tx *Tx) error {
						items, err := tx.MultiGet(keys)
						for _, it := range items {
							err = errors.Join(err, tx.Write(base.Write{Key: it.Key, Value: append(it.Value, '+')}))
						}
						return err
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
	all.Wait()
	items, err := c.hostOf(3).MultiGet(ctx, keys, base.ReadOptions{})
	if want := len(c.nodes) * callers * each; err != nil || len(items[0].Value) != want || len(items[1].Value) != want {
		t.Errorf("%d and %d of %d are there, %v", len(items[0].Value), len(items[1].Value), want, err)
	}
}

// TestBoundsOfWhatHasChanged has a payment be made while another call makes it too: the account cannot pay twice, but what the
// second call has read has changed as well, so it runs again and finds the payment.
func TestBoundsOfWhatHasChanged(t *testing.T) {
	if testkit.Simulate(t, TestBoundsOfWhatHasChanged) {
		return
	}
	c := newCluster(t, 1)
	c.startAll()
	h, ctx := c.leader(0).host, testkit.Context(t)
	for _, shards := range [][2]base.ShardID{{0, 1}, {1, 0}, {1, 2}} {
		payment, balance := keyOn(h, shards[0], 1), keyOn(h, shards[1], 2)
		if _, err := h.MultiWrite(ctx, []base.Write{{Key: balance, Value: []byte("70")}, {Kind: base.WriteDelete, Key: payment}}, base.RequestID{}); err != nil {
			t.Fatal(err)
		}
		pay := func(meanwhile func()) error {
			_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
				items, err := tx.MultiGet([]base.Key{payment})
				if err != nil || items[0].Exists() {
					return err
				}
				meanwhile()
				take := base.Unbounded(-70)
				take.Min = 0
				return errors.Join(tx.Write(base.Write{Key: payment}), tx.Write(base.Write{Kind: base.WriteAdd, Key: balance, Add: &take}))
			})
			return err
		}
		if err := pay(func() {
			if err := pay(func() {}); err != nil {
				t.Error(err)
			}
		}); err != nil {
			t.Errorf("payment on shard %d, account on shard %d: %v", shards[0], shards[1], err)
		}
	}
}
