package harness

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/shard"
)

// till makes payments on a cluster without faults that has one raft group for each of hotShards.
type till struct {
	t    *testing.T
	ctx  context.Context
	c    *Cluster
	made atomic.Int64
}

func newTill(t *testing.T) *till {
	return &till{t: t, ctx: testkit.Context(t), c: newGroupedCluster(t, testkit.Rand(t))}
}

// merchantOn returns an account on a shard. It sorts after all customers.
func merchantOn(id base.ShardID) base.Key {
	for i := 0; ; i++ {
		if key := base.K(fmt.Sprint("merchant/", i), "balance"); shard.Of(key.Primary, hotShards) == id {
			return key
		}
	}
}

func credit(key base.Key, delta int64) base.Write {
	add := base.Unbounded(delta)
	return base.Write{Kind: base.WriteAdd, Key: key, Add: &add}
}

// pay has 32 callers make n payments, each from another customer, and returns the simulated time that they took.
func (l *till) pay(n int, credits func(payment int) []base.Write) time.Duration {
	began, last := time.Now(), l.made.Load()+int64(n)
	var callers sync.WaitGroup
	for caller := range 32 {
		callers.Go(func() {
			for i := l.made.Add(1); i <= last; i = l.made.Add(1) {
				writes := append(credits(int(i)), credit(base.K(fmt.Sprint("customer/", i), "balance"), -1))
				if _, err := l.c.node(caller%l.c.Nodes()).MultiWrite(l.ctx, writes, base.TxOptions{RequestID: base.NewRequestID()}); err != nil {
					l.t.Error(err)
					return
				}
			}
		})
	}
	callers.Wait()
	return time.Since(began)
}

// Simulated time passes only on the network, so these ratios count round trips. If each payment held an exclusive lock on a hot
// account, they would be below 0.05.
func TestHotAccountsKeepTheirRate(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHotAccountsKeepTheirRate) {
		return
	}
	newTill(t).compareRates(800)
}

// With long round trips a node makes few payments per second, even to a hot account.
func TestHotAccountsOnASlowNetwork(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestHotAccountsOnASlowNetwork) {
		return
	}
	l := newTill(t)
	l.c.Net.SetLatency(40 * time.Millisecond)
	l.compareRates(800)
}

// compareRates makes so many payments to many accounts, and then to hot ones.
func (l *till) compareRates(payments int) {
	t := l.t
	shop, other, fees := merchantOn(1), merchantOn(2), merchantOn(3)
	spread := l.pay(payments, func(i int) []base.Write { return []base.Write{credit(base.K(fmt.Sprint("shop/", i), ""), 1)} })
	for _, c := range []struct {
		name    string
		least   float64
		credits func(int) []base.Write
	}{
		{"one hot account", 0.7, func(int) []base.Write { return []base.Write{credit(shop, 1)} }},
		{"two hot accounts", 0.5, func(int) []base.Write { return []base.Write{credit(shop, 1), credit(fees, 1)} }},
		{"two shops, and a fee account that is also paid alone", 0.15, func(i int) []base.Write {
			return [][]base.Write{{credit(shop, 1), credit(fees, 1)}, {credit(other, 1), credit(fees, 1)}, {credit(fees, 1)}}[i%3]
		}},
	} {
		l.pay(payments/4, c.credits) // the nodes find the hot keys
		ratio := float64(spread) / float64(l.pay(payments, c.credits))
		if t.Logf("%s: %.2f of the rate to many accounts", c.name, ratio); ratio < c.least {
			t.Errorf("%s: want at least %.2f", c.name, c.least)
		}
	}
}

// A fee account has a row for each payment under its primary. A scan of the primary must show as many rows as the balance
// counts, and an Update that reads the balance must get its turn.
func TestReadersOfASharedAccount(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReadersOfASharedAccount) {
		return
	}
	l := newTill(t)
	shop, fees := merchantOn(0), merchantOn(3)
	var done atomic.Bool
	var scans, updates atomic.Int64
	var readers sync.WaitGroup
	for i := range l.c.Nodes() {
		readers.Go(func() {
			for ; !done.Load(); time.Sleep(time.Millisecond) {
				l.checkRows(l.c.node(i), fees)
				scans.Add(1)
			}
		})
	}
	readers.Go(func() {
		for ; !done.Load(); time.Sleep(20 * time.Millisecond) {
			if _, err := l.c.node(0).Update(l.ctx, func(tx *node.Tx) error { return rewrite(tx, fees, shop) }, base.TxOptions{}); err != nil {
				t.Error(err)
			}
			updates.Add(1)
		}
	})
	for round := 0; round < 2 || updates.Load() < 2 && round < 20; round++ {
		l.pay(400, func(i int) []base.Write {
			return []base.Write{credit(shop, 1), credit(fees, 1), {Key: base.K(fees.Primary, fmt.Sprint("row/", i))}}
		})
	}
	if scans.Load() < 10 || updates.Load() < 2 {
		t.Errorf("%d scans and %d updates ended during the payments", scans.Load(), updates.Load())
	}
	done.Store(true)
	readers.Wait()
}

// rewrite reads keys and puts back the same values.
func rewrite(tx *node.Tx, keys ...base.Key) error {
	for _, key := range keys {
		n, _ := readInt(tx, key) // 0 before the first payment
		if err := tx.Write(putInt(key, n)); err != nil {
			return err
		}
	}
	return nil
}

func (l *till) checkRows(n *node.Node, account base.Key) {
	balance, rows := 0, 0
	for it, err := range n.RangeScan(l.ctx, base.Primary(account.Primary), base.ReadOptions{}) {
		switch {
		case err != nil:
			l.t.Error(err)
			return
		case strings.HasPrefix(it.Key.Secondary, "row/"):
			rows++
		default:
			balance, _ = strconv.Atoi(string(it.Value))
		}
	}
	if balance != rows {
		l.t.Errorf("a scan shows a balance of %d with %d rows", balance, rows)
	}
}
