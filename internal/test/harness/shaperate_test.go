package harness

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	shapeCount    = flag.Uint64("shapes", 20, "how many shapes TestSlowestShapes measures")
	firstShape    = flag.Uint64("firstshape", 0, "the seed of the first of these shapes")
	shapePayments = flag.Int64("payments", 160, "how many payments of a shape are measured, after as many to warm up")
)

func adding(account int) ShapeStep {
	return ShapeStep{Kind: base.WriteAdd, Account: account, Field: "balance"}
}

func ifPresent(account int) ShapeStep {
	return ShapeStep{Kind: base.WriteAdd, Account: account, Field: "balance", Cond: base.CondPresent}
}

func daily(account int) ShapeStep {
	return ShapeStep{Kind: base.WriteAdd, Account: account, Field: "today", TTL: true}
}

func notClosed(account int) ShapeStep {
	return ShapeStep{Kind: base.WriteCheck, Account: account, Field: "closed", Cond: base.CondVersion}
}

func paying(hot int, steps ...ShapeStep) Shape { return Shape{Hot: hot, Steps: steps, RequestID: true} }

func inUpdate(s Shape) Shape {
	s.Update = true
	return s
}

// shapeBench measures payments on six nodes with a latency of 1 ms. Simulated time passes only on the network, so its rates count round trips.
type shapeBench struct {
	t      *testing.T
	c      *Cluster
	rng    *rand.Rand
	ledger Ledger
	made   atomic.Int64
}

func newShapeBench(t *testing.T) *shapeBench {
	const nodes, shards = 6, 30
	ctx := testkit.Context(t)
	c := NewCluster(t, ClusterConfig{Nodes: nodes, Shards: shards, Seed: 2})
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	time.Sleep(20 * time.Second) // for the replicas and leaders to settle
	c.Net.SetLatency(time.Millisecond)
	return &shapeBench{t: t, c: c, rng: testkit.Rand(t)}
}

func (b *shapeBench) pay(p *Payment, on int) {
	if err := p.Make(testkit.Context(b.t), b.c.node(on%b.c.Nodes())); err != nil && !isDeclined(err) {
		b.t.Errorf("%s: %v", b.ledger.Prefix, err)
	}
}

// crowd opens new accounts, and returns how many payments 32 callers make per second.
func (b *shapeBench) crowd(name string, s Shape, payments int64) float64 {
	b.ledger = Ledger{Prefix: name + "/", Balance: 1e9, TTL: 24 * time.Hour}
	b.pay(b.ledger.Opening(), 0)
	time.Sleep(20 * time.Millisecond) // for its commits
	var done atomic.Int64
	var began, ended time.Time
	var callers sync.WaitGroup
	for caller := range 32 {
		rng := testkit.Fork(b.rng)
		callers.Go(func() {
			for done.Load() < 2*payments {
				b.pay(b.ledger.Payment(s, rng, b.made.Add(1)), caller)
				switch done.Add(1) {
				case payments:
					began = time.Now()
				case 2 * payments:
					ended = time.Now()
				}
			}
		})
	}
	callers.Wait()
	return float64(payments) / ended.Sub(began).Seconds()
}

// alone returns how many payments one caller makes per second, on each node in turn, with the accounts of the last crowd.
func (b *shapeBench) alone(s Shape) float64 {
	const perNode = 4
	time.Sleep(500 * time.Millisecond) // until no key counts as contended
	began, payments := time.Now(), perNode*b.c.Nodes()
	for i := range payments {
		b.pay(b.ledger.Payment(s, b.rng, b.made.Add(1)), i/perNode)
	}
	return float64(payments) / time.Since(began).Seconds()
}

// With exclusive locks, these ratios are 0.1 or less.
func TestCommonShapesKeepTheirRate(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestCommonShapesKeepTheirRate) {
		return
	}
	b, rates := newShapeBench(t), map[string]float64{}
	time.Sleep(time.Until(time.Now().Truncate(5 * time.Second).Add(5 * time.Second))) // adoptions end at these times, which would distort a short run
	for _, c := range []struct {
		name    string
		against string
		least   float64
		shape   Shape
	}{
		{"plain", "plain", 1, paying(0, adding(Cold), adding(Cold))},
		{"common check", "plain", 0.6, paying(1, adding(Cold), adding(Cold), notClosed(0))},
		{"ten accounts", "plain", 0.4, paying(10, adding(AnyHot), adding(AnyHot))},
		{"shop and fee", "plain", 0.4, paying(2, adding(Cold), adding(0), adding(1))},
		{"not closed", "shop and fee", 0.6, paying(2, adding(Cold), adding(0), adding(1), notClosed(0), notClosed(1))},
		{"IfPresent", "shop and fee", 0.6, paying(2, adding(Cold), ifPresent(0), ifPresent(1))},
		{"TTL", "shop and fee", 0.6, paying(2, adding(Cold), adding(0), adding(1), daily(0), daily(1))},
		{"IfPresent in Update", "shop and fee", 0.3, inUpdate(paying(2, adding(Cold), ifPresent(0), ifPresent(1)))},
	} {
		rates[c.name] = b.crowd(c.name, c.shape, 4**shapePayments)
		ratio := rates[c.name] / rates[c.against]
		t.Logf("%s: %.0f per second, %.2f of %s", c.name, rates[c.name], ratio, c.against)
		if ratio < c.least {
			t.Errorf("%s: want at least %.2f", c.name, c.least)
		}
	}
}

// TestConnectedAccountsAgreeOnAnAnchor runs sets of ten hot accounts across the moment when adoptions end, in simulated time.
func TestConnectedAccountsAgreeOnAnAnchor(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestConnectedAccountsAgreeOnAnAnchor) {
		return
	}
	b := newShapeBench(t)
	plain := b.crowd("plain", paying(0, adding(Cold), adding(Cold)), 700)
	for _, name := range []string{"b", "c", "d", "e", "f", "g"} {
		time.Sleep(time.Until(time.Now().Truncate(5 * time.Second).Add(9700 * time.Millisecond)))
		ratio := b.crowd(name, paying(10, adding(AnyHot), adding(AnyHot)), 700) / plain
		t.Logf("accounts %s: %.2f of plain payments", name, ratio)
		if ratio < 0.4 {
			t.Errorf("accounts %s: want at least 0.4", name)
		}
	}
}

// TestSlowestShapes is a benchmark. It prints the generated shapes in which 32 callers gain least over one.
func TestSlowestShapes(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestSlowestShapes) {
		return
	}
	type measured struct {
		seed         uint64
		crowd, alone float64
	}
	var all []measured
	b := newShapeBench(t)
	for seed := *firstShape; seed < *firstShape+*shapeCount; seed++ {
		crowd := b.crowd(fmt.Sprint("shape", seed), NewShape(seed), *shapePayments)
		all = append(all, measured{seed, crowd, b.alone(NewShape(seed))})
	}
	slices.SortFunc(all, func(a, b measured) int { return cmp.Compare(a.crowd/a.alone, b.crowd/b.alone) })
	for _, m := range all[:min(len(all), 20)] {
		t.Logf("%.2f (%.0f and %.0f per second), shape %d: %v", m.crowd/m.alone, m.crowd, m.alone, m.seed, NewShape(m.seed))
	}
	median := all[len(all)/2]
	t.Logf("median: %.2f", median.crowd/median.alone)
}

// TestCrowdOnOneHotKey compares 32 callers that read and write one key with a single caller, in simulated time.
// The rate of that caller varies by a fifth with the shards of its request IDs.
func TestCrowdOnOneHotKey(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestCrowdOnOneHotKey) {
		return
	}
	b := newShapeBench(t)
	update := ShapeStep{Kind: base.WritePut, Field: "balance", Read: true}
	for _, c := range []struct {
		name  string
		shape Shape
	}{
		{"one key", Shape{Hot: 1, Steps: []ShapeStep{update}, Update: true}},
		{"with a request ID", inUpdate(paying(1, update))},
		{"with a cold account", inUpdate(paying(1, update, adding(Cold)))},
	} {
		crowd := b.crowd(c.name, c.shape, 2**shapePayments)
		ratio := crowd / b.alone(c.shape)
		t.Logf("%s: %.0f per second, %.2f of one caller", c.name, crowd, ratio)
		if ratio < 0.6 {
			t.Errorf("%s: want at least 0.6", c.name)
		}
	}
}
