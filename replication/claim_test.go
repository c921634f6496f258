package replication

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
)

// onEachLog runs a test without peers, with one raft group and with several. In a cluster h has no replica, and rival has.
func onEachLog(t *testing.T, test func(t *testing.T, h, rival *Host)) {
	t.Parallel()
	t.Run("solo", testkit.Bubble(func(t *testing.T) {
		h := newSolo(t)
		test(t, h, h)
	}))
	t.Run("one group", testkit.Bubble(func(t *testing.T) {
		c := oneGroup(t, 4).c
		test(t, c.hostOf(3), c.hostOf(1))
	}))
	t.Run("groups", testkit.Bubble(func(t *testing.T) {
		c, rival := settled(t)
		test(t, c.hostOf(3), rival)
	}))
}

// starved is an Update whose runs without a claim all meet a write of a key that they have read. Later runs call claimed.
func starved(t *testing.T, h, rival *Host, key base.Key, claimed func(*Tx) error) error {
	runs := 0
	_, err := h.Update(t.Context(), base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
		if _, err := tx.MultiGet([]base.Key{key}); err != nil {
			return err
		}
		if runs++; runs > attemptsWithoutClaim {
			return errors.Join(tx.Write(base.Write{Key: key}), claimed(tx))
		}
		_, err := rival.Write(t.Context(), &base.Write{Key: key}, base.RequestID{})
		return errors.Join(err, tx.Write(base.Write{Key: key}))
	})
	return err
}

// waitsForAClaim reports whether a call takes about as long as a claim lasts.
func waitsForAClaim(t *testing.T, call func() error) bool {
	t.Helper()
	began := time.Now()
	if err := call(); err != nil {
		t.Error(err)
	}
	return time.Since(began) > inflight.ReadLockTimeout/2
}

func putting(t *testing.T, h *Host, key base.Key) func() error {
	return func() error {
		_, err := h.Write(t.Context(), &base.Write{Key: key}, base.RequestID{})
		return err
	}
}

// A merchant's account is paid out while payments keep coming, far more often than the function runs.
func TestPayoutBesideSteadyPayments(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		account, paid := keyOn(h, 0, 1), keyOn(h, 1, 1)
		mustWrite(t, t.Context(), rival, base.Write{Key: account, Value: []byte("0")})
		repeatedly(t, 4, func(ctx context.Context, _, _ int) error {
			time.Sleep(5 * netLatency)
			_, _, err := rival.Add(ctx, &base.Write{Kind: base.WriteAdd, Key: account, Add: new(base.Unbounded(1))}, base.RequestID{})
			return err
		})
		for _, id := range []base.RequestID{{}, base.NewRequestID()} {
			runs := 0
			_, err := h.Update(t.Context(), base.DefaultLimits(), base.TxOptions{RequestID: id}, func(tx *Tx) error {
				runs++
				it, err := tx.Get(account)
				time.Sleep(30 * netLatency)
				return errors.Join(err, tx.Write(base.Write{Key: account, Value: []byte("0")}), tx.Write(base.Write{Key: paid, Value: it.Value}))
			})
			if err != nil || runs != attemptsWithoutClaim+1 {
				t.Errorf("%d runs: %v", runs, err)
			}
		}
	})
}

// An Update writes the total of a ledger under a new key in each run, while entries keep coming.
func TestTotalBesideSteadyEntries(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		repeatedly(t, 2, func(ctx context.Context, i, n int) error {
			time.Sleep(5 * netLatency)
			_, err := rival.Write(ctx, &base.Write{Key: base.K("ledger", fmt.Sprint(n, "-", i))}, base.RequestID{})
			return err
		})
		_, err := h.Update(t.Context(), base.DefaultLimits(), base.TxOptions{MaxAttempts: attemptsWithoutClaim + 1}, func(tx *Tx) error {
			entries := 0
			for _, err := range tx.RangeScan(base.Primary("ledger"), base.ReadOptions{}) {
				if entries++; err != nil {
					return err
				}
			}
			time.Sleep(30 * netLatency)
			return tx.Write(base.Write{Key: base.K("total-"+strconv.Itoa(entries), "")})
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// A claim holds up neither reads nor writes of other keys, and nothing at all once its Update has ended, in whatever way.
func TestClaimHoldsUpLittle(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		key, declined := keyOn(h, 0, 1), errors.New("declined")
		get := func() error {
			_, err := rival.Get(t.Context(), rival.ShardOf(key), key, base.ReadOptions{})
			return err
		}
		for name, end := range map[string]func() error{
			"applied": func() error { return nil }, "an error": func() error { return declined }, "a panic": func() error { panic(declined) },
		} {
			func() {
				defer func() { _ = recover() }()
				err := starved(t, h, rival, key, func(*Tx) error {
					if waitsForAClaim(t, get) || waitsForAClaim(t, putting(t, rival, keyOn(h, 0, 2))) {
						t.Errorf("%s: other calls wait for the claim", name)
					}
					return end()
				})
				if !errors.Is(err, end()) {
					t.Errorf("%s: %v", name, err)
				}
			}()
			if waitsForAClaim(t, putting(t, rival, key)) {
				t.Errorf("%s: the claim has stayed", name)
			}
		}
	})
}

// A write that has waited for as long as a claim lasts goes on. The Update sees that, and soon holds up no writes any more.
func TestUpdateThatOutlastsItsClaim(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		key, held := keyOn(h, 0, 1), 0
		err := starved(t, h, rival, key, func(*Tx) error {
			if waitsForAClaim(t, putting(t, rival, key)) {
				held++
				time.Sleep(100 * netLatency)
			}
			return nil
		})
		if !errors.Is(err, base.ErrConflict) || held != 1 {
			t.Errorf("writes were held up %d times: %v", held, err)
		}
	})
}

// Each run with a claim takes a while, and fails on a key that no run before has read. That holds up writes for a bounded time.
func TestClaimsInVainEnd(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		const run = 2 * time.Second
		key, runs, held := keyOn(h, 0, 1), 0, 0
		err := starved(t, h, rival, key, func(tx *Tx) error {
			runs++
			fresh, done := base.K("fresh", strconv.Itoa(runs)), make(chan bool)
			_, err := tx.MultiGet([]base.Key{fresh})
			go func() { done <- waitsForAClaim(t, putting(t, rival, key)) }()
			select {
			case <-done:
			case <-time.After(run):
				held++
				go func() { <-done }()
			}
			return errors.Join(err, putting(t, rival, fresh)())
		})
		if !errors.Is(err, base.ErrConflict) || held != int(maxFailedClaimTime/run)+1 {
			t.Errorf("writes were held up %d times: %v", held, err)
		}
	})
}

// The removal of a range waits for a claim on one of its keys.
func TestDeleteRangeWaitsForAClaim(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		key, asked := keyOn(h, 0, 1), false
		err := starved(t, h, rival, key, func(*Tx) error {
			if !asked && !waitsForAClaim(t, func() error {
				return rival.DeleteRange(t.Context(), base.Primary(key.Primary), base.NewRequestID())
			}) {
				t.Error("the range was removed under the claim")
			}
			asked = true
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// An Update finds a key absent and writes nothing, while other keys of the shard keep being deleted.
func TestAbsenceBesideSteadyDeletes(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		_, err := h.Update(t.Context(), base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			_, err := tx.MultiGet([]base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)})
			errPut := putting(t, rival, keyOn(h, 0, 2))()
			_, errDelete := rival.Write(t.Context(), &base.Write{Kind: base.WriteDelete, Key: keyOn(h, 0, 2)}, base.RequestID{})
			return errors.Join(err, errPut, errDelete)
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// Two Updates with claims each turn out to write the key of the other. Neither waits until a claim runs out.
func TestCrossedClaims(t *testing.T) {
	onEachLog(t, func(t *testing.T, h, rival *Host) {
		keys := []base.Key{keyOn(h, 0, 1), keyOn(h, 1, 1)}
		mustWrite(t, t.Context(), rival, base.Write{Key: keys[0]})
		mustWrite(t, t.Context(), rival, base.Write{Key: keys[1]})
		var both, claimed sync.WaitGroup
		claimed.Add(len(keys))
		for i := range keys {
			both.Go(func() {
				meet := sync.OnceFunc(func() { claimed.Done(); claimed.Wait() })
				if waitsForAClaim(t, func() error {
					return starved(t, h, rival, keys[i], func(tx *Tx) error {
						meet()
						return tx.Write(base.Write{Key: keys[1-i]})
					})
				}) {
					t.Errorf("Update %d has waited for the other's claim", i)
				}
			})
		}
		both.Wait()
	})
}

// Claims on one account after the other never pause. A batch of all accounts gets older than they are, and keeps the locks that it gets.
func TestBatchBesideSteadyClaims(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBatchBesideSteadyClaims) {
		return
	}
	_, h := settled(t)
	var batch []base.Write
	for i := range 12 {
		batch = append(batch, base.Write{Key: keyOn(h, base.ShardID(i%len(h.Shards)), i)})
	}
	repeatedly(t, len(batch), func(ctx context.Context, i, _ int) error {
		tx, err := h.newTx(ctx, base.DefaultLimits(), false, false)
		if err != nil {
			return err
		}
		_, err = tx.MultiGet([]base.Key{batch[i].Key})
		err = errors.Join(err, tx.Write(batch[i]))
		tx.close()
		defer h.claim(ctx, tx).Release()
		time.Sleep(time.Duration(30+i) * time.Millisecond)
		return err
	})
	time.Sleep(100 * netLatency)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if _, err := h.MultiWrite(ctx, batch, base.RequestID{}); err != nil {
		t.Error(err)
	}
}

// formerFormat is the Format of a cluster with a member of 2142add.
type formerFormat struct{}

func (formerFormat) UsesFormat(int) bool              { return false }
func (formerFormat) Raise(context.Context, int) error { return base.ErrUnavailable }

// While older members may run, an Update gets no claim: they could not read its commit.
func TestNoClaimDuringAnUpgrade(t *testing.T) {
	if testkit.Simulate(t, TestNoClaimDuringAnUpgrade) {
		return
	}
	c := newCluster(t, 3)
	c.format = formerFormat{}
	h := c.found(onFirst).hostOf(1)
	key := keyOn(h, 0, 1)
	if err := starved(t, h, h, key, func(*Tx) error { return nil }); err != nil {
		t.Error(err)
	}
}

func numberedAccount(i int) base.Key { return base.K("accounts", strconv.Itoa(i)) }

// claimInTurn has each of some accounts claimed again and again, and paid into meanwhile, so that a few always have a claim.
func claimInTurn(t *testing.T, rival *Host, accounts int) {
	repeatedly(t, accounts, func(ctx context.Context, i, n int) error {
		if n == 0 {
			time.Sleep(time.Duration(i) * 28 * time.Millisecond)
		}
		var payments sync.WaitGroup
		defer payments.Wait()
		_, err := rival.Update(ctx, base.DefaultLimits(), base.TxOptions{}, func(tx *Tx) error {
			_, err := tx.MultiGet([]base.Key{numberedAccount(i)})
			payments.Go(func() { _, _ = rival.Write(ctx, &base.Write{Key: numberedAccount(i)}, base.RequestID{}) })
			time.Sleep(100 * time.Millisecond)
			return errors.Join(err, tx.Write(base.Write{Key: numberedAccount(i)}))
		})
		return err
	})
	time.Sleep(2 * time.Second)
}

// A call that needs all accounts gets through, although the accounts are claimed in turn.
func TestManyKeysBesideSteadyClaims(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	const accounts = 32
	scan := func(tx *Tx) (err error) {
		for _, err = range tx.RangeScan(base.Primary("accounts"), base.ReadOptions{}) {
		}
		return err
	}
	each := func(tx *Tx) (err error) {
		for i := 0; i < accounts && err == nil; i++ {
			_, err = tx.MultiGet([]base.Key{numberedAccount(i)})
		}
		return err
	}
	write := func(tx *Tx) (err error) {
		for i := 0; i < accounts && err == nil; i++ {
			err = tx.Write(base.Write{Key: numberedAccount(i)})
		}
		return err
	}
	both := func(tx *Tx) error { return errors.Join(each(tx), write(tx)) }
	for name, c := range map[string]struct {
		groups, update bool
		use            func(*Tx) error
	}{
		"view, scan": {true, false, scan}, "view, keys": {true, false, each},
		"update, scan": {true, true, scan}, "update, keys": {true, true, each},
		"one group, scan": {false, true, scan}, "one group, keys": {false, true, each},
		"writes": {true, true, write}, "one group, writes": {false, true, write},
		"reads and writes": {true, true, both}, "one group, reads and writes": {false, true, both},
	} {
		if testing.Short() && name != "view, keys" {
			continue
		}
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			var nodes *cluster
			if c.groups {
				nodes, _ = settled(t)
			} else {
				nodes = oneGroup(t, 4).c
			}
			h, rival := nodes.hostOf(3), nodes.hostOf(1)
			other := keyOn(h, (h.ShardOf(numberedAccount(0))+1)%base.ShardID(len(h.Shards)), 1)
			claimInTurn(t, rival, accounts)
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			fn := func(tx *Tx) error {
				_, err := tx.MultiGet([]base.Key{other})
				err = errors.Join(err, c.use(tx))
				time.Sleep(50 * time.Millisecond)
				if c.update {
					err = errors.Join(err, tx.Write(base.Write{Key: other}))
				}
				return err
			}
			var err error
			if c.update {
				_, err = h.Update(ctx, base.DefaultLimits(), base.TxOptions{}, fn)
			} else {
				err = h.View(ctx, base.DefaultLimits(), 0, fn)
			}
			if err != nil {
				t.Error(err)
			}
		}))
	}
}

// A node that is stopped while a function runs leaves no claim behind.
func TestStopEndsClaims(t *testing.T) {
	if testkit.Simulate(t, TestStopEndsClaims) {
		return
	}
	c := oneGroup(t, 4).c
	h, rival := c.hostOf(3), c.hostOf(1)
	key := keyOn(h, 0, 1)
	err := starved(t, h, rival, key, func(*Tx) error {
		h.Drain()
		if waitsForAClaim(t, putting(t, rival, key)) {
			t.Error("the claim has stayed")
		}
		return nil
	})
	if !errors.Is(err, base.ErrClosed) {
		t.Error(err)
	}
}

// A View whose locks a stop has released does not go on as if its items could not expire.
func TestViewAtAStop(t *testing.T) {
	if testkit.Simulate(t, TestViewAtAStop) {
		return
	}
	c, rival := settled(t)
	h := c.hostOf(3)
	lease, hold, hot := keyOn(h, 0, 1), keyOn(h, 1, 1), keyOn(h, 0, 2)
	mustWrite(t, t.Context(), rival, base.Write{Key: hold})
	mustWrite(t, t.Context(), rival, base.Write{Key: lease, TTL: 800 * time.Millisecond})
	runs, torn := 0, false
	err := h.View(t.Context(), base.DefaultLimits(), 0, func(tx *Tx) error {
		first, err := tx.MultiGet([]base.Key{lease, hot})
		if err != nil {
			return err
		}
		if runs++; runs <= attemptsWithoutLocks {
			mustWrite(t, t.Context(), rival, base.Write{Key: hot})
		} else if runs == attemptsWithoutLocks+1 {
			h.Drain()
			time.Sleep(time.Until(first[0].ExpiresAt) + 10*time.Millisecond)
			mustWrite(t, t.Context(), rival, base.Write{Kind: base.WriteDelete, Key: hold})
		}
		second, err := tx.MultiGet([]base.Key{hold})
		torn = err == nil && first[0].Exists() && !second[0].Exists()
		return err
	})
	if err == nil && torn {
		t.Error("the View has seen the lease without the hold, which was deleted after its end")
	}
}
