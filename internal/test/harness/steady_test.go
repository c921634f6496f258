package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var steadyRounds = flag.Int("steadyrounds", 1, "beside how many loads that never pause each kind of call is made")

const (
	steadyAccounts, steadyBalance = 32, 1000
	steadyCallers                 = 16
	// steadyLatency is as between cities, so that locks last long and a simulated second is cheap.
	steadyLatency = 5 * time.Millisecond
)

// steadyCall is a call that leaves the total of the accounts as it is.
type steadyCall func(context.Context, *rand.Rand, *node.Node) error

// TestEveryCallGetsThrough makes each kind of call while callers on all nodes make one kind without a pause, on the same
// keys. The cluster has no faults, so no call may fail. Three nodes have one raft group, five have several.
func TestEveryCallGetsThrough(t *testing.T) {
	testkit.RowOnly(t)
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		t.Run(strconv.Itoa(nodes), testkit.Bubble(func(t *testing.T) {
			rng, ctx := testkit.Rand(t), testkit.Context(t)
			c := NewCluster(t, ClusterConfig{Nodes: nodes, Shards: 10, Seed: rng.Uint64()})
			b := &Bank{Cluster: c, Accounts: steadyAccounts, Balance: steadyBalance}
			if err := errors.Join(c.Ready(ctx), b.Open(ctx)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second) // for the leaders to be spread
			c.Net.SetLatency(steadyLatency)
			calls, first := steadyCalls(t.TempDir()), rng.IntN(1000)
			for round := 0; round < *steadyRounds && !t.Failed(); round++ {
				besideSteady(t, c, rng, calls, calls[(first+round)%steadyLoads])
			}
		}))
	}
}

// besideSteady makes each of the calls once, beside a load.
func besideSteady(t *testing.T, c *Cluster, rng *rand.Rand, calls []namedCall, load namedCall) {
	var stop atomic.Bool
	var done atomic.Int64
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop.Store(true)
	for i := range steadyCallers {
		rng := testkit.Fork(rng)
		callers.Go(func() {
			for ; !stop.Load(); done.Add(1) {
				time.Sleep(time.Duration(rng.Int64N(int64(steadyLatency))))
				if err := load.call(t.Context(), rng, c.node(i%c.Nodes())); err != nil {
					t.Errorf("%s, without a pause: %v", load.name, err)
					return
				}
			}
		})
	}
	time.Sleep(100 * steadyLatency)
	slowest, longest := "", time.Duration(0)
	for _, one := range calls {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(base.DefaultLimits().CallTimeout))
		if err := one.call(ctx, rng, c.node(rng.IntN(c.Nodes()))); err != nil {
			t.Errorf("%s beside %q: %v", one.name, load.name, err)
		}
		cancel()
		if took := time.Since(began); took > longest {
			slowest, longest = one.name, took
		}
	}
	t.Logf("%d operations of %q; the slowest call beside them was %q, %v", done.Load(), load.name, slowest, longest)
}

type namedCall struct {
	name string
	call steadyCall
}

// steadyLoads is how many of steadyCalls serve as loads.
const steadyLoads = 7

// steadyCalls returns the kinds of calls. Backups are made in dir.
func steadyCalls(dir string) []namedCall {
	some := func(n int) accountsOf { return func(rng *rand.Rand) []int { return rng.Perm(steadyAccounts)[:n] } }
	popular := func(rng *rand.Rand) []int { return []int{1 + rng.IntN(steadyAccounts-1), 0} }
	return []namedCall{
		{"an update of two accounts", updateOf(some(2))},
		{"an update with the popular account", updateOf(popular)},
		{"a batch of two accounts", batchOf(some(2))},
		{"a batch with the popular account", batchOf(popular)},
		{"an add", func(ctx context.Context, rng *rand.Rand, n *node.Node) error {
			_, _, err := n.Add(ctx, addTo(rng.IntN(2)*rng.IntN(steadyAccounts), 0), base.NewRequestID())
			return err
		}},
		{"an entry in the ledger", appendToLedger},
		{"a view of a range", viewOfAll(true)},

		{"a view of keys", viewOfAll(false)},
		{"a batch of all accounts", batchOf(some(steadyAccounts))},
		{"an update of all accounts", updateOf(some(steadyAccounts))},
		{"a scan", func(ctx context.Context, _ *rand.Rand, n *node.Node) error {
			for _, err := range n.RangeScan(ctx, base.All(), base.ReadOptions{}) {
				if err != nil {
					return err
				}
			}
			return nil
		}},
		{"a watch", func(ctx context.Context, _ *rand.Rand, n *node.Node) error {
			for e, err := range n.Watch(ctx, accountsIn(), base.ReadOptions{Snapshot: true}) {
				if err != nil || e.Kind == base.EventCurrent {
					return err
				}
			}
			return errors.New("the watch has ended")
		}},
		{"the deletion of the ledger", func(ctx context.Context, _ *rand.Rand, n *node.Node) error {
			return n.DeleteRange(ctx, base.Primary("ledger"), base.NewRequestID())
		}},
		{"a backup", func(ctx context.Context, _ *rand.Rand, n *node.Node) error {
			empty, err := os.MkdirTemp(dir, "")
			if err != nil {
				return err
			}
			return n.Backup(ctx, empty, false, func(base.Progress) {})
		}},
	}
}

// accountsOf chooses an even number of accounts.
type accountsOf func(*rand.Rand) []int

// share returns what the ith account of a call gets.
func share(i int) int { return 1 - 2*(i%2) }

func addTo(account, amount int) base.Write {
	return base.Write{Kind: base.WriteAdd, Key: bankAccount(account), Add: new(base.Unbounded(int64(amount)))}
}

func batchOf(accounts accountsOf) steadyCall {
	return func(ctx context.Context, rng *rand.Rand, n *node.Node) error {
		var writes []base.Write
		for i, account := range accounts(rng) {
			writes = append(writes, addTo(account, share(i)))
		}
		_, err := n.MultiWrite(ctx, writes, base.TxOptions{})
		return err
	}
}

func updateOf(accounts accountsOf) steadyCall {
	return func(ctx context.Context, rng *rand.Rand, n *node.Node) error {
		var keys []base.Key
		for _, account := range accounts(rng) {
			keys = append(keys, bankAccount(account))
		}
		_, err := n.Update(ctx, func(tx *node.Tx) error {
			items, err := tx.MultiGet(keys)
			for i := 0; err == nil && i < len(items); i++ {
				balance, _ := strconv.Atoi(string(items[i].Value))
				err = tx.Write(putInt(keys[i], balance+share(i)))
			}
			return err
		}, base.TxOptions{})
		return err
	}
}

// appendToLedger writes an entry with the number after that of the last one.
func appendToLedger(ctx context.Context, _ *rand.Rand, n *node.Node) error {
	_, err := n.Update(ctx, func(tx *node.Tx) error {
		last := 0
		for it, err := range tx.RangeScan(base.Primary("ledger"), base.ReadOptions{Reverse: true, Limit: 1}) {
			if err != nil {
				return err
			}
			last, _ = strconv.Atoi(it.Key.Secondary)
		}
		return tx.Write(base.Write{Key: base.K("ledger", fmt.Sprintf("%08d", last+1))})
	}, base.TxOptions{RequestID: base.NewRequestID()})
	return err
}

func viewOfAll(scan bool) steadyCall {
	return func(ctx context.Context, _ *rand.Rand, n *node.Node) error {
		b, total := &Bank{Accounts: steadyAccounts}, 0
		err := n.View(ctx, func(tx *node.Tx) (err error) {
			total, _, _, err = b.sum(tx, scan)
			return err
		}, base.TxOptions{})
		if err == nil && total != steadyAccounts*steadyBalance {
			return fmt.Errorf("the accounts add up to %d", total)
		}
		return err
	}
}
