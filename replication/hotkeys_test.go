package replication

import (
	"context"
	"errors"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// hotBench has a merchant on shard 1 and a fee account on shard 2, which are hot on the last node. Customers are on shard 0, and sort
// first, so that is the home shard of every payment.
type hotBench struct {
	*stepsBench
	merchant, fees base.Key
	customers      int
	paid           int64
	dead           atomic.Bool // the last node sends no more commits
}

// silencedCommits loses the commits of a coordinator while dead is set.
type silencedCommits struct {
	inflight.Shards
	dead *atomic.Bool
}

func (s silencedCommits) Decide(ctx context.Context, txn *logentry.Txn) error {
	if s.dead.Load() && txn.Parts[0].Command.Step.Kind == logentry.StepCommit {
		return inflight.NotApplied(base.ErrUnavailable)
	}
	return s.Shards.Decide(ctx, txn)
}

func newHotBench(t *testing.T) *hotBench {
	b := &hotBench{stepsBench: newStepsBench(t, 3)}
	b.merchant, b.fees = keyOn(b.any(), 1, 98), keyOn(b.any(), 2, 99)
	b.raftlog().txns.Shards = silencedCommits{b.raftlog().txns.Shards, &b.dead}
	return b
}

// payment returns the writes of a payment from a new customer.
func (b *hotBench) payment() []base.Write {
	b.customers++
	customer := keyOn(b.any(), 0, 0)
	customer.Secondary += string(rune('a' + b.customers))
	writes := []base.Write{testkit.Add("", -2), testkit.Add("", 1), testkit.Add("", 1)}
	writes[0].Key, writes[1].Key, writes[2].Key = customer, b.merchant, b.fees
	return writes
}

// payUndelivered heats the accounts, and makes one more payment whose coordinator stops after the decision.
func (b *hotBench) payUndelivered(id base.RequestID) (writes []base.Write, results []base.Result) {
	b.t.Helper()
	for i := range 30 {
		if i == 29 {
			time.Sleep(10 * time.Millisecond) // for the earlier commits
			b.dead.Store(true)
		}
		request := base.NewRequestID()
		if b.dead.Load() {
			request = id
		}
		var err error
		writes = b.payment()
		if results, err = b.any().MultiWrite(b.ctx, writes, request); err != nil {
			b.t.Fatal(err)
		}
		b.paid++
	}
	time.Sleep(10 * time.Millisecond)
	if by, _, locked := b.any().Shards[0].Replica().Machine.RequestOwner(id); !locked || by.Anchor != 1 {
		b.t.Fatalf("the payment did not take the merchant's shard as its anchor: %+v, %t", by, locked)
	}
	return writes, results
}

func (b *hotBench) expectFees(want int64) {
	b.t.Helper()
	for i := range b.nodes {
		it, err := b.hostOf(i).Get(b.ctx, 2, b.fees, base.ReadOptions{})
		if got, _ := base.ParseNumber(it.Value); err != nil || got != want {
			b.t.Errorf("node %d reads fees of %q, want %d: %v", i, it.Value, want, err)
		}
	}
}

// A node that does not know the keys to be hot uses the home shard as the anchor, as older releases do. It must find the request.
func TestHotPaymentIsFoundByEveryNode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHotPaymentIsFoundByEveryNode) {
		return
	}
	b, id := newHotBench(t), base.NewRequestID()
	writes, first := b.payUndelivered(id)
	b.expectFees(b.paid)
	if outcome, version, err := b.hostOf(0).Outcome(b.ctx, id); err != nil || outcome != base.OutcomeApplied || version != first[0].Version {
		t.Errorf("outcome %v with version %d, want %d: %v", outcome, version, first[0].Version, err)
	}
	other := writes[0]
	if _, err := b.hostOf(1).Write(b.ctx, &other, id); !errors.Is(err, base.ErrRequestReused) {
		t.Errorf("another request with the id: %v", err)
	}
	b.dead.Store(false)
	for i := range b.nodes {
		if again, err := b.hostOf(i).MultiWrite(b.ctx, writes, id); err != nil || !reflect.DeepEqual(again, first) {
			t.Errorf("retry on node %d: got %+v, want %+v: %v", i, again, first, err)
		}
	}
	b.expectFees(b.paid)
}

// The coordinator of a shared add is gone. The sweeper finishes it with the verdict in the commit record.
func TestSharedAddOfADeadCoordinator(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSharedAddOfADeadCoordinator) {
		return
	}
	b := newHotBench(t)
	b.payUndelivered(base.NewRequestID())
	b.dead.Store(false)
	b.clock.Advance(2 * inflight.LockTimeout)
	b.drained()
	b.expectFees(b.paid)
}

// Payments keep the fee account locked without a gap. Single adds must join them, with exact sums and bounds.
func TestSingleAddsJoinSharedAdds(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSingleAddsJoinSharedAdds) {
		return
	}
	b := newHotBench(t)
	time.Sleep(time.Until(time.Now().Truncate(5 * time.Second).Add(5 * time.Second))) // adoptions end at these times
	var done atomic.Bool
	var paid atomic.Int64
	var payers sync.WaitGroup
	for i := range 4 {
		writes := b.payment()[1:]
		payers.Go(func() {
			for time.Sleep(time.Duration(i) * netLatency); !done.Load(); paid.Add(1) {
				if _, err := b.any().MultiWrite(b.ctx, writes, base.RequestID{}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	time.Sleep(50 * time.Millisecond)
	const singles, amount = 10, 1_000_000
	h := b.hostOf(0)
	for i := int64(1); i <= singles; i++ {
		add, id := testkit.Within(testkit.Add("", amount), math.MinInt64, singles*amount-1), base.NewRequestID()
		add.Key = b.fees
		sum, version, err := h.Add(b.ctx, &add, id)
		if i < singles && (err != nil || sum/amount != i) || i == singles && (!errors.Is(err, base.ErrBounds) || sum/amount != i-1) {
			t.Errorf("add %d: sum %d, %v", i, sum, err)
		}
		if again, same, _ := h.Add(b.ctx, &add, id); again != sum || same != version {
			t.Errorf("add %d: sum %d with version %d, on a retry %d with %d", i, sum, version, again, same)
		}
		if i == singles && !h.raft.txns.Hot.Adopts(&logentry.Txn{Parts: []logentry.Part{{Shard: 2, Command: logentry.Command{Writes: []base.Write{add}}}}}) {
			t.Error("the node has not adopted the anchor of the payments")
		}
	}
	done.Store(true)
	payers.Wait()
	b.expectFees(paid.Load() + (singles-1)*amount)
}

// upgrading is the Format of a cluster with members of 7ec2b156, until upgraded is set.
type upgrading struct {
	upgraded, raised atomic.Bool
	asked            atomic.Int64
}

func (u *upgrading) UsesFormat(format int) bool {
	return format == base.Format010 || (format == base.Format020 && u.raised.Load())
}

func (u *upgrading) Raise(context.Context, int) error {
	u.asked.Add(1)
	if u.raised.Store(u.upgraded.Load()); !u.raised.Load() {
		return base.ErrUnavailable
	}
	return nil
}

// No command of version 4 is proposed until all members can read it, and a request from before that is found afterwards.
func TestHotKeysWaitForTheUpgrade(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHotKeysWaitForTheUpgrade) {
		return
	}
	format, c := new(upgrading), newCluster(t, 3)
	c.format = format
	c.startAll()
	b := &hotBench{stepsBench: &stepsBench{cluster: c, ctx: testkit.Context(t)}}
	b.merchant, b.fees = keyOn(b.any(), 1, 98), keyOn(b.any(), 2, 99)
	var hot atomic.Int64
	b.raftlog().txns.Shards = steered{b.raftlog().txns.Shards, func(cmd *logentry.Command) {
		if cmd.Concurrent {
			t.Error("a command of version 5 before the upgrade is finalized")
		}
		if cmd.Hot {
			hot.Add(1)
		}
	}}
	burst := func(ids []base.RequestID) {
		b.customers = 0
		var payers sync.WaitGroup
		for _, id := range ids {
			writes := b.payment()
			payers.Go(func() {
				if _, err := b.any().MultiWrite(b.ctx, writes, id); err != nil {
					t.Error(err)
				}
			})
		}
		payers.Wait()
	}
	ids := make([]base.RequestID, 24)
	for i := range ids {
		ids[i] = base.NewRequestID()
	}
	burst(ids)
	if hot.Load() != 0 || format.asked.Load() != 1 {
		t.Fatalf("before the upgrade: %d commands of version 4, %d attempts to raise the format", hot.Load(), format.asked.Load())
	}
	format.upgraded.Store(true)
	time.Sleep(raiseInterval)
	burst(make([]base.RequestID, len(ids)))
	hot.Store(0)
	burst(ids)
	if hot.Load() == 0 {
		t.Error("after the upgrade: no commands of version 4")
	}
	b.expectFees(2 * int64(len(ids)))
}
