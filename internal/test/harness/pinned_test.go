package harness

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var reportTime = flag.Duration("report", 5*time.Second, "how long the report of TestPaymentsDuringReport takes, in simulated time")

var pinned = base.TxOptions{Pinned: true}

// pinnedTest is a cluster with several groups.
type pinnedTest struct {
	*testing.T
	c   *Cluster
	ctx context.Context
}

func newPinnedTest(t *testing.T) pinnedTest {
	c := newGroupedCluster(t, testkit.Rand(t))
	time.Sleep(10 * time.Second) // for the replicas and leaders to settle
	c.Net.SetLatency(time.Millisecond)
	return pinnedTest{t, c, testkit.Context(t)}
}

func (p pinnedTest) must(err error) {
	p.Helper()
	if err != nil {
		p.Error(err)
	}
}

func (p pinnedTest) write(on int, writes ...base.Write) {
	p.Helper()
	_, err := p.c.node(on%p.c.Nodes()).MultiWrite(p.ctx, writes, base.TxOptions{})
	p.must(err)
}

// payDuring makes payments with a fee until work returns. The balances always add up to 0.
func (p pinnedTest) payDuring(callers int, pause time.Duration, work func()) (perSecond float64, slowest time.Duration) {
	paying, stop := context.WithCancel(p.ctx)
	latencies := make([][]time.Duration, callers)
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			time.Sleep(pause * time.Duration(caller) / time.Duration(callers))
			for n := 0; paying.Err() == nil; n++ {
				account := func(i int) base.Key { return base.K(fmt.Sprint("sum/", caller, "/", i%8), "") }
				began := time.Now()
				p.write(caller, credit(account(n), -3), credit(base.K("sum/shop", ""), 2), credit(base.K("sum/fees", ""), 1))
				latencies[caller] = append(latencies[caller], time.Since(began))
				time.Sleep(pause)
			}
		})
	}
	began := time.Now()
	work()
	took := time.Since(began)
	stop()
	all.Wait()
	made := slices.Concat(latencies...)
	return float64(len(made)) / took.Seconds(), slices.Max(made)
}

func scanTx(tx *node.Tx, prefix string, ro base.ReadOptions) (items []base.Item, _ error) {
	for it, err := range tx.RangeScan(base.PrimaryPrefix(prefix), ro) {
		if err != nil {
			return nil, err
		}
		items = append(items, it)
	}
	return items, nil
}

// mustGet checks that MultiGet returns the items of a scan.
func mustGet(tx *node.Tx, items []base.Item) error {
	var keys []base.Key
	for _, it := range items {
		keys = append(keys, it.Key)
	}
	got, err := tx.MultiGet(keys)
	if err == nil && !slices.EqualFunc(got, items, equalItems) {
		return errors.New("MultiGet differs from the scan")
	}
	return err
}

// report sums the balances of payDuring, and reads them again after some time. It returns how often its function ran.
func (p pinnedTest) report(on int, takes time.Duration, opts base.TxOptions) (runs int) {
	p.must(p.c.node(on).View(p.ctx, func(tx *node.Tx) error {
		runs++
		items, err := scanTx(tx, "sum/", base.ReadOptions{})
		if err != nil {
			return err
		}
		time.Sleep(takes)
		total := int64(0)
		for _, it := range items {
			n, err := base.ParseNumber(it.Value)
			p.must(err)
			total += n
		}
		if total != 0 {
			return fmt.Errorf("%d balances add up to %d", len(items), total)
		}
		return mustGet(tx, items)
	}, opts))
	return runs
}

func TestPinnedViewsSumExactly(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPinnedViewsSumExactly) {
		return
	}
	p := newPinnedTest(t)
	_, slowest := p.payDuring(12, 5*time.Millisecond, func() {
		var reports sync.WaitGroup
		for i := range 40 { // more than there may be cuts
			reports.Go(func() {
				for range 5 {
					if runs := p.report(i%p.c.Nodes(), 0, pinned); runs != 1 {
						t.Errorf("a pinned view ran %d times", runs)
					}
				}
			})
		}
		reports.Wait()
	})
	t.Log("slowest payment:", slowest)
	p.payDuring(2, 100*time.Millisecond, func() {
		for takes, want := range map[time.Duration]int{300 * time.Millisecond: 4, 3 * time.Second: 2} {
			if runs := p.report(0, takes, base.TxOptions{}); runs != want {
				t.Errorf("a plain view of %v ran %d times, want %d", takes, runs, want)
			}
		}
	})
}

func TestPaymentsDuringReport(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestPaymentsDuringReport) {
		return
	}
	const callers, pause = 32, 300 * time.Millisecond
	p := pinnedTest{t, newShapeBench(t).c, testkit.Context(t)}
	without, usual := p.payDuring(callers, pause, func() { time.Sleep(10 * time.Second) })
	during, slowest := p.payDuring(callers, pause, func() {
		time.Sleep(pause)
		p.report(0, *reportTime, pinned)
	})
	t.Logf("%.1f payments per second, slowest %v; without the report %.1f, slowest %v", during, slowest, without, usual)
	if during < 0.8*without || slowest > 200*time.Millisecond {
		t.Error("the report delays payments")
	}
}

// The snapshot outlasts its lease, the expiry and deletion of its items, and any one node of an idle cluster.
func TestPinnedViewKeepsItsItems(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPinnedViewKeepsItsItems) {
		return
	}
	p := newPinnedTest(t)
	var writes []base.Write
	for i := range 900 {
		writes = append(writes, base.Write{Key: base.K(fmt.Sprintf("item/%03d", i), ""), TTL: 20 * time.Second})
		if i%100 == 0 {
			writes[i].Value = bytes.Repeat([]byte{'x'}, 300<<10) // more than a page
		}
	}
	p.write(0, writes...)
	time.Sleep(5 * time.Second) // for all replicas to apply them
	p.must(p.c.node(0).View(p.ctx, func(tx *node.Tx) error {
		p.write(1, base.Write{Kind: base.WriteDelete, Key: writes[1].Key}, putInt(base.K("item/new", ""), 1))
		time.Sleep(40 * time.Second)
		p.c.Stop(1)
		items, err := scanTx(tx, "item/", base.ReadOptions{})
		if !slices.EqualFunc(items, writes, func(it base.Item, w base.Write) bool { return it.Key == w.Key && bytes.Equal(it.Value, w.Value) }) {
			return fmt.Errorf("the %d items differ from those written: %v", len(items), err)
		}
		p.must(mustGet(tx, items))
		keys, err := scanTx(tx, "item/", base.ReadOptions{Reverse: true, KeysOnly: true, After: items[800].Key})
		slices.Reverse(keys)
		if !slices.EqualFunc(keys, items[:800], func(a, b base.Item) bool { return a.Key == b.Key && a.Value == nil }) {
			t.Errorf("the reverse scan has %d keys: %v", len(keys), err)
		}
		if _, err := tx.Get(base.K("item/new", "")); !errors.Is(err, base.ErrNotFound) {
			t.Errorf("a later write: %v", err)
		}
		p.c.Crash(testkit.Rand(t), 0, 2, 3)
		if _, err := scanTx(tx, "item/", base.ReadOptions{}); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("without any replica of a shard: %v", err)
		}
		return nil
	}, pinned))
}

// pinSeveral starts views that never return.
func (p pinnedTest) pinSeveral(ctx context.Context, on int, stuck <-chan struct{}) {
	p.Helper()
	const views = 20
	n := p.c.node(on)
	for i := range views {
		started := make(chan error, 2)
		go func() {
			started <- n.View(ctx, func(*node.Tx) error {
				started <- nil
				<-stuck
				return nil
			}, pinned)
		}()
		if err := <-started; err != nil {
			p.Fatalf("view %d: %v", i, err)
		}
	}
	p.wantSnapshots(views)
}

func (p pinnedTest) wantSnapshots(want int) {
	p.Helper()
	time.Sleep(time.Second)
	if kept := p.c.node(0).SnapshotsInUse(); kept != want {
		p.Errorf("a node keeps %d snapshots, want %d", kept, want)
	}
}

func TestAbandonedViewsFreeTheirSnapshots(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAbandonedViewsFreeTheirSnapshots) {
		return
	}
	p, stuck := newPinnedTest(t), make(chan struct{})
	defer close(stuck)
	func() {
		defer func() { _ = recover() }()
		t.Error("no panic:", p.c.node(0).View(p.ctx, func(*node.Tx) error { panic("report") }, pinned))
	}()
	canceled, cancel := context.WithCancel(p.ctx)
	p.pinSeveral(canceled, 0, stuck)
	p.must(p.c.node(1).Backup(p.ctx, t.TempDir(), false, func(base.Progress) {}))
	cancel()
	p.pinSeveral(p.ctx, 3, stuck)
	p.c.Crash(testkit.Rand(t), 0, 3)
	time.Sleep(35 * time.Second) // for the leases
	p.wantSnapshots(0)
}

// Payments keep the followers behind their leaders at the time of the snapshot.
func TestReportSurvivesTheLossOfANode(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestReportSurvivesTheLossOfANode) {
		return
	}
	p := newPinnedTest(t)
	for lost := 1; lost < p.c.Nodes(); lost++ {
		var reports sync.WaitGroup
		p.payDuring(16, 0, func() {
			for range 3 {
				reports.Go(func() { p.report(0, 3*time.Second, pinned) })
				time.Sleep(150 * time.Millisecond)
			}
		})
		if lost%2 == 0 {
			p.c.Crash(testkit.Rand(t), 0, lost)
		} else {
			p.c.Stop(lost)
		}
		reports.Wait()
		p.c.Start(lost)
		time.Sleep(15 * time.Second)
	}
}

func TestPinnedViewWaitsForFinalization(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPinnedViewWaitsForFinalization) {
		return
	}
	c := NewCluster(t, ClusterConfig{Nodes: 4, Shards: 4, Seed: 2, Tune: holdFormat020})
	p := pinnedTest{t, c, testkit.Context(t)}
	p.must(c.Ready(p.ctx))
	time.Sleep(20 * time.Second) // for the groups to split
	if err := c.node(0).View(p.ctx, func(*node.Tx) error { return nil }, pinned); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("before finalization: %v", err)
	}
	p.payDuring(1, 200*time.Millisecond, func() {
		if runs := p.report(0, time.Second, base.TxOptions{}); runs < 4 {
			t.Errorf("a plain view ran %d times, so it took no locks", runs)
		}
	})
}

// holdFormat020 gives a new cluster the format of 0.2.0.
func holdFormat020(cfg *node.Config) {
	cfg.Storage.HoldFormat, cfg.Storage.HeldFormat = true, base.Format020
}
