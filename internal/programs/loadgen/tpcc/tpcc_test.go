package tpcc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func load(t *testing.T, db Database) *Database {
	t.Helper()
	for part := range 1 + db.Warehouses {
		for ops := range slices.Chunk(db.Rows(part), 500) {
			if _, err := db.Store.MultiPut(t.Context(), ops); err != nil {
				t.Fatal(err)
			}
		}
	}
	return &db
}

// tally counts the transactions that were committed, and those that may have been.
type tally struct{ orders, payments, unknown atomic.Int64 }

// transact makes one transaction of the specified mix.
func (n *tally) transact(ctx context.Context, t *Terminal) (err error) {
	switch x := t.random.IntN(100); {
	case x < 45:
		if err = t.NewOrder(ctx); err == nil {
			n.orders.Add(1)
		} else if errors.Is(err, ErrUnknownItem) {
			return nil
		}
	case x < 88:
		if err = t.Payment(ctx); err == nil {
			n.payments.Add(1)
		}
	case x < 92:
		err = t.OrderStatus(ctx)
	case x < 96:
		err = t.Delivery(ctx)
	default:
		_, err = t.StockLevel(ctx)
	}
	if errors.Is(err, cache.ErrIndeterminate) {
		n.unknown.Add(1)
	}
	return err
}

func (n *tally) check(t *testing.T, db *Database) {
	t.Helper()
	got, err := db.Check(t.Context())
	orders, payments := int64(got.Orders)-n.orders.Load(), int64(got.Payments)-n.payments.Load()
	if err != nil || orders < 0 || payments < 0 || orders+payments > n.unknown.Load() || got.Orders == 0 {
		t.Errorf("%+v after %d orders, %d payments and %d unknown outcomes: %v", got, n.orders.Load(), n.payments.Load(), n.unknown.Load(), err)
	}
	t.Logf("%+v", got)
}

func TestConditionsHoldAndDetectDamage(t *testing.T) {
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	db, seeds := load(t, Database{Store: c, Warehouses: 2, Items: 400}), testkit.Rand(t)
	const home, last = warehouse(2), 12
	for want, damage := range map[string]cache.Op{
		"condition 1": cache.AddOp(home.key(districtTotalTable, 3), 1),
		"condition 2": cache.AddOp(home.key(nextOrderTable, 3), 1),
		"condition 3": cache.DeleteOp(home.key(newOrderTable, 3, last-1)),
		"condition 4": cache.DeleteOp(home.key(orderLineTable, 3, 1, 2)),
	} {
		if _, err := c.MultiPut(ctx, []cache.Op{damage}); err != nil {
			t.Fatal(err)
		}
		if _, err := db.Check(ctx); !errors.Is(err, ErrInconsistent) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %s: %v", want, err)
		}
		load(t, *db)
	}
	for range last { // which leaves the districts of one warehouse without new orders
		if err := db.Terminal(0, seeds).Delivery(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := db.Check(ctx); err != nil {
		t.Errorf("after all deliveries: %v", err)
	}
	var done tally
	var terminals sync.WaitGroup
	for i := range 8 {
		terminal := db.Terminal(i, testkit.Fork(seeds))
		terminals.Go(func() {
			for range 60 {
				if err := done.transact(ctx, terminal); err != nil {
					t.Error(err)
				}
			}
		})
	}
	terminals.Wait()
	done.check(t, db)
}

func TestRoundTripsWithoutAReplica(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRoundTripsWithoutAReplica) {
		return
	}
	net, ctx := cachetest.NewNetwork(t), t.Context()
	nodes := net.Cluster(6)
	far := slices.IndexFunc(nodes, func(c *cache.Cache) bool {
		return !slices.Contains(c.Nodes(warehouse(1).key()), cachetest.InfoOf(t, c).ID)
	})
	db := load(t, Database{Store: nodes[far], Warehouses: 1, Items: 400})
	terminal := db.Terminal(0, testkit.Rand(t))
	// Each bound is that of the longest path, which finds the customer by name. A plain ID may fall into another
	// group than the warehouse, and then needs a two-phase commit.
	for _, test := range []struct {
		name     string
		call     func(context.Context) error
		plainIDs bool
		most     int
	}{
		{"new order", terminal.NewOrder, false, 8},
		{"payment", terminal.Payment, false, 7},
		{"order status", terminal.OrderStatus, false, 6},
		{"new order with a plain ID", terminal.NewOrder, true, 10},
		{"payment with a plain ID", terminal.Payment, true, 9},
	} {
		db.PlainIDs = test.plainIDs
		got := net.RoundTrips(func() {
			if err := test.call(ctx); err != nil && !errors.Is(err, ErrUnknownItem) {
				t.Error(err)
			}
		})
		if t.Logf("%s: %d", test.name, got); got > test.most {
			t.Errorf("%s takes %d round trips, want at most %d", test.name, got, test.most)
		}
	}
}

// deployment is a cluster whose processes come and go. Each runs terminals from its start until its cache is closed.
type deployment struct {
	*testing.T
	net       *cachetest.Network
	db        Database
	done      tally
	random    *rand.Rand
	thinkTime time.Duration
	started   int
	processes []*process
}

type process struct {
	*cache.Cache
	stop    context.CancelFunc
	running sync.WaitGroup
}

func (d *deployment) serve(c *cache.Cache) {
	serving, stop := context.WithCancel(d.Context())
	p, db := &process{Cache: c, stop: stop}, d.db
	db.Store = c
	for range 4 {
		d.started++
		terminal := db.Terminal(d.started, testkit.Fork(d.random))
		p.running.Go(func() {
			for serving.Err() == nil {
				err := d.done.transact(context.WithoutCancel(serving), terminal)
				if left := err != nil && c.Err() != nil; left {
					return
				} else if err != nil {
					d.Errorf("a call failed on a node that serves: %v", err)
				}
				time.Sleep(d.thinkTime)
			}
		})
	}
	d.processes = append(d.processes, p)
}

func (d *deployment) add() {
	ctx := testkit.Context(d)
	c, err := d.net.OpenWith(ctx, cache.Options{
		Dir: d.TempDir(), NodeID: fmt.Sprint("pod", d.started),
		Storage: cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 4 << 20, ReadCacheBytes: 1 << 20},
		Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: []string{cachetest.AddrOf(d.T, d.processes[0].Cache)}},
		OnFatal: func(err error) { d.Errorf("OnFatal: %v", err) },
	})
	if err != nil {
		d.Fatal(err)
	}
	d.Cleanup(func() { _ = c.Close() })
	if err := c.Ready(ctx); err != nil {
		d.Fatal(err)
	}
	d.serve(c)
}

// report checks the conditions at the start and at the end of a slow pinned view.
func (d *deployment) report(c *cache.Cache, begun func()) {
	defer begun()
	err := c.View(d.Context(), func(tx *cache.Tx) error {
		before, err := d.db.CheckIn(tx)
		if begun(); err != nil {
			return err
		}
		time.Sleep(20 * time.Second)
		after, err := d.db.CheckIn(tx)
		if err == nil && after != before {
			d.Errorf("the report went from %+v to %+v", before, after)
		}
		return err
	}, cache.Pinned())
	if err != nil {
		d.Errorf("report: %v", err)
	}
}

// retire has the n oldest processes leave at once, while one of them and one that stays run reports.
func (d *deployment) retire(n int) {
	var all, begun sync.WaitGroup
	for _, p := range []*process{d.processes[0], d.processes[n]} {
		begun.Add(1)
		all.Go(func() { d.report(p.Cache, sync.OnceFunc(begun.Done)) })
	}
	begun.Wait()
	for _, p := range d.processes[:n] {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(d.Context(), 3*time.Minute)
			defer cancel()
			if err := p.Leave(ctx); err != nil || !errors.Is(p.Err(), cache.ErrClosed) {
				d.Errorf("Leave: %v, and then %v", err, p.Err())
			}
			p.stop()
			p.running.Wait()
		})
	}
	all.Wait()
	d.processes = d.processes[n:]
}

func deploy(t *testing.T, thinkTime time.Duration, change func(*deployment)) {
	d := &deployment{T: t, net: cachetest.NewNetwork(t), random: testkit.Rand(t), thinkTime: thinkTime}
	nodes := d.net.Cluster(3)
	d.db = *load(t, Database{Store: nodes[0], Warehouses: 6, Items: 200})
	for _, c := range nodes {
		d.serve(c)
	}
	change(d)
	for _, p := range d.processes {
		p.stop()
		p.running.Wait()
	}
	d.db.Store = d.processes[0].Cache
	d.done.check(t, &d.db)
	if members, err := d.processes[0].Admin().Nodes(t.Context()); err != nil || len(members) != len(d.processes) {
		t.Errorf("the cluster has the nodes %+v: %v", members, err)
	}
}

func replaceAll(d *deployment) {
	for range 3 {
		d.add()
		d.retire(1)
	}
}

func growAndShrink(d *deployment) {
	for range 3 {
		d.add()
	}
	time.Sleep(time.Duration(d.random.IntN(30)) * time.Second) // the groups may still be splitting
	d.retire(3)
}

func TestThreeOfSixNodesLeave(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestThreeOfSixNodesLeave) {
		deploy(t, time.Second, growAndShrink)
	}
}

func TestNodesJoinAndLeaveUnderLoad(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestNodesJoinAndLeaveUnderLoad) {
		return
	}
	deploy(t, 100*time.Millisecond, func(d *deployment) {
		replaceAll(d)
		growAndShrink(d)
	})
}
