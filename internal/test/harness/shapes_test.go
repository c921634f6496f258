package harness

import (
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestGeneratedShapesAreStrictlySerializable(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestGeneratedShapesAreStrictlySerializable) {
		shapeRound(t, nil)
	}
}

// The hot accounts have every kind of shared lock in every payment, while their counters expire and their balances run out.
func TestGuardedPaymentsAreStrictlySerializable(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestGuardedPaymentsAreStrictlySerializable) {
		return
	}
	debit := ifPresent(AnyHot)
	debit.Debit = true
	batch := paying(3, adding(Cold), debit, ifPresent(AnyHot), daily(0), daily(1), daily(2), notClosed(0), notClosed(1))
	shapeRound(t, []Shape{batch, inUpdate(batch)})
}

// shapeRound makes payments on several raft groups under faults, and checks their history and a watch of it.
func shapeRound(t *testing.T, shapes []Shape) {
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := newGroupedCluster(t, rng)
	l := &ShapeLoad{
		Cluster: c, Ledger: Ledger{Prefix: "ledger/", Balance: 30, TTL: 300 * time.Millisecond}, Shapes: shapes,
		Clients: 32, Timeout: 2 * time.Second, Think: 200 * time.Millisecond, Rand: testkit.Fork(rng),
		Views: []base.TxOptions{{}, {Pinned: true}},
	}
	c.Net.SetLatency(2 * time.Millisecond) // so that payments overlap
	least, began := 40*int(hotTime.Seconds()), time.Now()
	follow := newFollowers(t, c, rng, base.PrimaryPrefix("ledger/hot/"))
	underFaults(t, c, rng, follow, func(struck func() bool) {
		l.Run(ctx, func(applied int) bool { return enough(began, *hotTime, applied >= least && struck()) })
	})
	time.Sleep(10 * time.Second) // for the deadlines of transactions with an unknown outcome
	if err := l.Check(ctx); err != nil {
		t.Error(err)
	}
	follow.check(ctx)
	c.MustAgree(ctx)
	t.Log(l)
	if l.applied.Load() < int64(least) {
		t.Error("too little happened")
	}
}

func TestPaymentCheckerFindsFaults(t *testing.T) {
	key := base.K("fees", "")
	for name, change := range map[string]func(second, view *recordedPayment){
		"":                    func(_, _ *recordedPayment) {},
		"wrong sum":           func(p, _ *recordedPayment) { p.results[0].Sum = 1 },
		"ignored condition":   func(p, _ *recordedPayment) { p.Writes[0].Cond.Kind = base.CondVersion },
		"applied after all":   func(p, _ *recordedPayment) { p.txn.Outcome = Failed },
		"lost write":          func(p, _ *recordedPayment) { p.Writes[0], p.results = credit(key, 5), nil },
		"order against clock": func(p, _ *recordedPayment) { p.txn.Call, p.txn.Return = 1, 2 },
		"stale view":          func(_, v *recordedPayment) { v.txn.Call, v.txn.Return = 30, 31 },
		"wrong expiry":        func(_, v *recordedPayment) { v.found[0].ExpiresAt = time.Unix(1, 0) },
	} {
		final := map[base.Key]base.Item{key: {Version: 2, Value: []byte("2")}}
		var history []*recordedPayment
		for v := base.Version(1); v <= 2; v++ {
			receipt := base.K("receipt", fmt.Sprint(v))
			final[receipt] = base.Item{Version: v}
			history = append(history, &recordedPayment{
				Payment: &Payment{Writes: []base.Write{credit(key, 1), {Key: receipt}}, results: []base.Result{{Version: v, Sum: int64(v)}}},
				txn:     ListTxn{Outcome: OK, Call: time.Duration(10 * v), Return: time.Duration(10*v + 1)},
			})
		}
		view := &recordedPayment{
			Payment: &Payment{found: []base.Item{{Key: key, Version: 1, Value: []byte("1")}}},
			txn:     ListTxn{Outcome: OK, Call: 15, Return: 16},
		}
		change(history[1], view)
		if err := checkPayments(append(history, view), final); (err == nil) != (name == "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
