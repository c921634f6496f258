package replication

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
)

// repeatedly has so many goroutines call step until the test ends.
func repeatedly(t *testing.T, goroutines int, step func(ctx context.Context, goroutine, n int) error) {
	ctx, stop := context.WithCancel(context.Background())
	var all sync.WaitGroup
	t.Cleanup(func() { stop(); all.Wait() })
	for i := range goroutines {
		all.Go(func() {
			time.Sleep(time.Duration(i) * netLatency / 2)
			for n := 0; ctx.Err() == nil; n++ {
				if err := step(ctx, i, n); err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
}

// Every payment reads a switch, so that some always have a lock on it. Who changes the switch comes first all the same, also
// before the payments of a node without a replica.
func TestWriteGoesBeforeLaterReaders(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	for name, change := range map[string]func(ctx context.Context, h *Host, key base.Key) error{
		"put": func(ctx context.Context, h *Host, key base.Key) error {
			_, err := h.Write(ctx, &base.Write{Key: key}, base.RequestID{})
			return err
		},
		"batch": func(ctx context.Context, h *Host, key base.Key) error {
			_, err := h.MultiWrite(ctx, []base.Write{{Key: keyOn(h, 1, 1)}, {Key: key}, {Key: keyOn(h, 2, 1)}}, base.RequestID{})
			return err
		},
		"range": func(ctx context.Context, h *Host, key base.Key) error {
			return h.DeleteRange(ctx, base.Primary(key.Primary), base.NewRequestID()) // with an id it is not deleted key by key
		},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			c, h := settled(t)
			frozen := keyOn(h, 0, 1)
			repeatedly(t, 24, func(ctx context.Context, i, _ int) error {
				return readAndWrite(ctx, c.hostOf(i%4), frozen, keyOn(h, 1, 10+i), keyOn(h, 2, 10+i))
			})
			time.Sleep(100 * netLatency)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := change(ctx, h, frozen); err != nil {
				t.Error(err)
			}
		}))
	}
}

// readAndWrite is an Update that reads a key and writes others.
func readAndWrite(ctx context.Context, h *Host, read base.Key, written ...base.Key) error {
	_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{RequestID: base.NewRequestID()}, func(tx *Tx) error {
		_, err := tx.MultiGet([]base.Key{read})
		for _, key := range written {
			err = errors.Join(err, tx.Write(base.Write{Key: key}))
		}
		return err
	})
	return err
}

// settled returns a cluster whose elections are over, and a node with replicas.
func settled(t *testing.T) (*cluster, *Host) {
	c := newClusterOn(t, 4, onFirst)
	if err := c.hostOf(1).Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c, c.hostOf(1)
}

// lockAsAView locks keys as a View does.
func lockAsAView(t *testing.T, h *Host, keys ...base.Key) *lockedRun {
	tx, err := h.newTx(t.Context(), base.DefaultLimits(), true, false)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.close()
	if _, err := tx.MultiGet(keys); err != nil {
		t.Fatal(err)
	}
	run := h.lockReads(t.Context(), tx)
	if run == nil {
		t.Fatal("nothing is locked")
	}
	return run
}

// Each key of a batch is locked most of the time, by transactions of its own.
func TestBatchGoesBeforeLaterWriters(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBatchGoesBeforeLaterWriters) {
		return
	}
	c, h := settled(t)
	var batch []base.Write
	for i := range 16 {
		batch = append(batch, base.Write{Key: keyOn(h, 1, i)})
	}
	repeatedly(t, len(batch), func(ctx context.Context, i, _ int) error {
		return readAndWrite(ctx, c.hostOf(i%3), batch[i].Key, batch[i].Key)
	})
	time.Sleep(100 * netLatency)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := h.MultiWrite(ctx, batch, base.RequestID{}); err != nil {
		t.Error(err)
	}
}

// A write that waits for a View holds up no readers of its key: it would gain nothing.
func TestReadersPassAWriteThatWaitsForAView(t *testing.T) {
	if testkit.Simulate(t, TestReadersPassAWriteThatWaitsForAView) {
		return
	}
	_, h := settled(t)
	frozen := keyOn(h, 1, 1)
	defer lockAsAView(t, h, frozen).release(t.Context())
	repeatedly(t, 1, func(ctx context.Context, _, _ int) error {
		_, err := h.Write(ctx, &base.Write{Key: frozen}, base.RequestID{})
		return err
	})
	time.Sleep(inflight.ReadLockTimeout / 8)
	ctx, cancel := context.WithTimeout(t.Context(), inflight.ReadLockTimeout/8)
	defer cancel()
	if err := readAndWrite(ctx, h, frozen, keyOn(h, 0, 1), keyOn(h, 2, 1)); err != nil {
		t.Error(err)
	}
}

// A call without a deadline waits for locks no longer than for anything else.
func TestCallTimeoutBoundsTheWaitForLocks(t *testing.T) {
	if testkit.Simulate(t, TestCallTimeoutBoundsTheWaitForLocks) {
		return
	}
	c := newCluster(t, 1)
	c.tune = func(cfg *Config) { cfg.CallTimeout = base.CallTimeout(inflight.ReadLockTimeout / 4) }
	c.startAll()
	h, ctx := c.hostOf(0), context.Background()
	locked := base.Write{Key: keyOn(h, 0, 1)}
	lockAsAView(t, h, locked.Key)
	for _, writes := range [][]base.Write{{locked}, {locked, {Key: keyOn(h, 1, 1)}}} {
		if _, err := h.MultiWrite(ctx, writes, base.RequestID{}); !errors.Is(err, base.ErrUnavailable) || !inflight.IsNotApplied(err) {
			t.Errorf("%d writes: %v", len(writes), err)
		}
	}
}

// scanFor returns the function of a View that scans a range of all shards, and then does something.
func scanFor(then func()) func(*Tx) error {
	return func(tx *Tx) error {
		for _, err := range tx.RangeScan(base.PrimaryPrefix("key-1-"), base.ReadOptions{}) {
			if err != nil {
				return err
			}
		}
		then()
		return nil
	}
}

// comeAndGo puts a key and deletes it.
func comeAndGo(ctx context.Context, h *Host, key base.Key) error {
	_, put := h.Write(ctx, &base.Write{Key: key}, base.RequestID{})
	_, deleted := h.Write(ctx, &base.Write{Key: key, Kind: base.WriteDelete}, base.RequestID{})
	return errors.Join(put, deleted)
}

// Keys that come and go outside of what a View has locked do not disturb it, on a node with the shards or without.
func TestViewBesideAQueue(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewBesideAQueue) {
		return
	}
	c := newClusterOn(t, 4, onFirst)
	repeatedly(t, 1, func(ctx context.Context, _, n int) error {
		return comeAndGo(ctx, c.hostOf(1), base.K("queue", fmt.Sprint(n)))
	})
	for _, node := range []int{0, 3} {
		if err := c.hostOf(node).View(t.Context(), base.DefaultLimits(), attemptsWithoutLocks+1, scanFor(func() { time.Sleep(50 * netLatency) })); err != nil {
			t.Errorf("node %d: %v", node, err)
		}
	}
}

// A View that outlasts its locks notices the keys that come and go then, and soon holds up no writes any more.
func TestViewThatOutlastsItsLocks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestViewThatOutlastsItsLocks) {
		return
	}
	c := newClusterOn(t, 4, onFirst)
	for _, node := range []int{0, 3} {
		held := 0
		err := c.hostOf(node).View(t.Context(), base.DefaultLimits(), 12, scanFor(func() {
			began := time.Now()
			if err := comeAndGo(t.Context(), c.hostOf(1), keyOn(c.hostOf(1), 0, 1)); err != nil {
				t.Error(err)
			}
			if time.Since(began) > inflight.ReadLockTimeout/2 {
				held++
				time.Sleep(100 * netLatency)
			}
		}))
		if !errors.Is(err, base.ErrConflict) || !strings.Contains(err.Error(), "read fewer keys") || held != maxRunsOutlastingLocks {
			t.Errorf("node %d: writes were held up %d times: %v", node, held, err)
		}
	}
}

// Every payment scans keys that have expired, more than a sweep takes at a time. They are removed all the same, and so are later ones.
func TestExpiryBehindReadLocks(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestExpiryBehindReadLocks) {
		return
	}
	c := newCluster(t, 3)
	c.startAll()
	c.net.SetLatency(5 * time.Millisecond)
	h := c.hostOf(1)
	holds := keyOn(h, 0, 1).Primary
	writes := []base.Write{{Key: keyOn(h, 0, 2), TTL: 2 * time.Second}}
	for i := range sweepLimit + 10 {
		writes = append(writes, base.Write{Key: base.K(holds, fmt.Sprint(i)), TTL: time.Second})
	}
	if _, err := h.MultiWrite(t.Context(), writes, base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	repeatedly(t, 6, func(ctx context.Context, i, _ int) error {
		time.Sleep(time.Duration(i) * time.Millisecond)
		_, err := c.hostOf(i%3).Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			for _, err := range tx.RangeScan(base.Primary(holds), base.ReadOptions{KeysOnly: true}) {
				if err != nil {
					return err
				}
			}
			return errors.Join(tx.Write(base.Write{Key: keyOn(h, 1, 10+i)}), tx.Write(base.Write{Key: keyOn(h, 2, 10+i)}))
		})
		return err
	})
	time.Sleep(maxSweepLockDelay + 4*time.Second)
	if left, err := h.Shards[0].Space.Expired(0, base.Key{}, math.MaxUint64, 0); err != nil || len(left) > 0 {
		t.Errorf("%d expired keys are left: %v", len(left), err)
	}
}

// Callers on one node that each append to a ledger take turns, although the key that they write is another in each run.
func TestAppendersTakeTurns(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAppendersTakeTurns) {
		return
	}
	_, h := settled(t)
	repeatedly(t, 16, func(ctx context.Context, _, _ int) error {
		_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{MaxAttempts: 6}, func(tx *Tx) error {
			last := 0
			for item, err := range tx.RangeScan(base.Primary("ledger"), base.ReadOptions{Reverse: true, Limit: 1}) {
				if err != nil {
					return err
				}
				last, _ = strconv.Atoi(item.Key.Secondary)
			}
			return tx.Write(base.Write{Key: base.K("ledger", fmt.Sprintf("%09d", last+1))})
		})
		return err
	})
	time.Sleep(1000 * netLatency)
}

// Ledgers that share a primary, and no key, do not take turns because one of them has had a conflict.
func TestLedgersOfOnePrimaryDoNotTakeTurns(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLedgersOfOnePrimaryDoNotTakeTurns) {
		return
	}
	c, _ := settled(t)
	h, ctx := c.leader(0).host, testkit.Context(t)
	appendTo := func(ctx context.Context, primary, ledger string, meanwhile func()) error {
		_, err := h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			last := 0
			for item, err := range tx.RangeScan(base.Primary(primary).Prefix(ledger), base.ReadOptions{Reverse: true, Limit: 1}) {
				if err != nil {
					return err
				}
				last, _ = strconv.Atoi(item.Key.Secondary[len(ledger):])
			}
			meanwhile()
			return tx.Write(base.Write{Key: base.K(primary, fmt.Sprintf("%s%09d", ledger, last+1))})
		})
		return err
	}
	appended := func(primaryOf func(i int) string) int64 {
		var count atomic.Int64
		var stop atomic.Bool
		var all sync.WaitGroup
		for i := range 32 {
			primary := primaryOf(i)
			all.Go(func() {
				for !stop.Load() {
					if err := appendTo(ctx, primary, fmt.Sprintf("%02d/", i), func() {}); err != nil {
						t.Error(err)
						return
					}
					count.Add(1)
				}
			})
		}
		runs := 0 // one conflict, in a ledger that nobody else uses
		err := appendTo(ctx, primaryOf(0), "other/", func() {
			if runs++; runs == 1 {
				mustWrite(t, ctx, h, base.Write{Key: base.K(primaryOf(0), "other/000000001")})
			}
			time.Sleep(20 * netLatency)
		})
		if err != nil {
			t.Error(err)
		}
		before := count.Load()
		time.Sleep(300 * netLatency)
		after := count.Load()
		stop.Store(true)
		all.Wait()
		return after - before
	}
	apart := appended(func(i int) string { return keyOn(h, 0, 100+i).Primary })
	together := appended(func(int) string { return keyOn(h, 0, 1).Primary })
	if together < apart/2 {
		t.Errorf("%d entries in one primary, %d in several primaries of the same shard", together, apart)
	}
}

// A batch that waits for a View on one shard holds up no payments on another shard of the group: it would gain nothing.
func TestPaymentsPassABatchThatWaitsForAView(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestPaymentsPassABatchThatWaitsForAView) {
		return
	}
	g := oneGroup(t, 3)
	g.regroup(2) // shards 0 and 1, 2 and 3
	for i := range 3 {
		g.c.waitCurrent(i)
	}
	g.c.net.SetLatency(testkit.Sized(netLatency, 10*netLatency))
	h := g.c.hostOf(0)
	viewed, hot := keyOn(h, 0, 1), keyOn(h, 1, 1)
	var slowest atomic.Int64
	repeatedly(t, 24, func(ctx context.Context, i, _ int) error {
		began := time.Now()
		err := readAndWrite(ctx, g.c.hostOf(i%3), hot, keyOn(h, 2, 10+i), keyOn(h, 3, 10+i))
		if took := time.Since(began); took > inflight.ReadLockTimeout/8 {
			slowest.Store(int64(took))
		}
		return err
	})
	time.Sleep(100 * netLatency)
	slowest.Store(0)
	defer lockAsAView(t, h, viewed).release(t.Context())
	ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
	defer cancel()
	if _, err := h.MultiWrite(ctx, []base.Write{{Key: viewed}, {Key: hot}}, base.RequestID{}); err == nil {
		t.Fatal("the batch has not waited for the View")
	}
	if took := time.Duration(slowest.Load()); took > 0 {
		t.Errorf("a payment that has no key in common with the View took %v", took)
	}
}

// A View that waits for a younger transaction on one shard keeps its locks on the others, also if a write waits for those.
func TestViewDoesNotGiveWayBecauseOfItsOwnLocks(t *testing.T) {
	if testkit.Simulate(t, TestViewDoesNotGiveWayBecauseOfItsOwnLocks) {
		return
	}
	g := oneGroup(t, 3)
	g.regroup(2) // shards 0 and 1, 2 and 3
	c := g.c
	c.waitCurrent(0)
	h := c.hostOf(0)
	ctx, stop := context.WithCancel(testkit.Context(t))
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	tx, err := h.newTx(ctx, base.DefaultLimits(), true, false)
	if err != nil {
		t.Fatal(err)
	}
	err = scanFor(func() {})(tx)
	tx.close()
	if err != nil {
		t.Fatal(err)
	}
	c.prepareOn(ctx, h, []base.Key{keyOn(h, 1, 1)})
	all.Go(func() { h.lockReads(ctx, tx).release(ctx) })
	time.Sleep(100 * netLatency)
	m := h.Shards[0].Replica().Machine
	before := m.Prepared()
	if len(before) != 1 {
		t.Fatalf("the locks on shard 0: %v", before)
	}
	all.Go(func() { _, _ = h.Write(ctx, &base.Write{Key: keyOn(h, 0, 1)}, base.RequestID{}) })
	time.Sleep(inflight.ReadLockTimeout / 8)
	if after := m.Prepared(); !slices.Equal(before, after) {
		t.Errorf("the View has begun anew: its locks were %v, and are %v", before, after)
	}
}
