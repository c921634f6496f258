package harness

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const switchAccounts = 12

// sitePair is two clusters that take turns as the primary, with payments to one hot account.
type sitePair struct {
	t      *testing.T
	rng    *rand.Rand
	sites  [2]*Cluster
	active int
	slow   atomic.Bool // see slowListings

	views    atomic.Int64 // on a standby
	mu       sync.Mutex   // protects payments
	payments []sitePayment
}

// slowListings can delay listings, so that a write would overtake a check for a successor.
type slowListings struct {
	base.ObjectStore
	slow *atomic.Bool
}

func (s slowListings) List(ctx context.Context, prefix string) iter.Seq2[base.ObjectInfo, error] {
	if s.slow.Load() {
		diskio.Pause(time.Second, ctx.Done(), nil)
	}
	return s.ObjectStore.List(ctx, prefix)
}

type sitePayment struct {
	id   cache.RequestID
	from int
}

func switchAccount(i int) cache.Key { return cache.K(fmt.Sprint("account/", i), "") }

func (p sitePayment) make(ctx context.Context, c *cache.Cache) error {
	_, err := c.MultiPut(ctx, []cache.Op{cache.AddOp(switchAccount(p.from), -1), cache.AddOp(switchAccount(0), 1)}, cache.WithRequestID(p.id))
	return err
}

// startStandby starts the nodes of a cluster whose first node restores the archive.
func startStandby(t *testing.T, cfg ClusterConfig) *Cluster {
	tune := cfg.Tune
	cfg.Spare += cfg.Nodes - 1
	cfg.Nodes = 1
	cfg.Tune = func(c *node.Config) {
		tune(c)
		c.Standby.Bootstrap = true
		if c.Cluster.Expect == 1 {
			c.Cluster.Expect = 0
			c.Cluster.Peers = nil
		}
	}
	c := newCluster(t, cfg)
	for i, m := range c.members {
		m.later = i > 0
		c.Start(i)
	}
	return c
}

func newSitePair(t *testing.T, nodes ...int) *sitePair {
	p := &sitePair{t: t, rng: testkit.Rand(t)}
	stores := []base.ObjectStore{slowListings{archiver.DirStore(t.TempDir()), &p.slow}, slowListings{archiver.DirStore(t.TempDir()), &p.slow}}
	seed := p.rng.Uint64() // which also decides whether both sites are encrypted
	config := func(i int) ClusterConfig {
		return ClusterConfig{Nodes: nodes[i], Shards: 4, Seed: seed, Tune: func(cfg *node.Config) {
			cfg.Requests.Retention = time.Hour
			cfg.Archive = archiver.Options{Store: stores[i], Interval: time.Second, BaseEvery: time.Hour, Retention: time.Hour}
			cfg.Standby = node.StandbyConfig{Source: stores[1-i], Reads: true}
		}}
	}
	p.sites[0] = NewCluster(t, config(0))
	p.insist(0, func(ctx context.Context, c *cache.Cache) error {
		_, err := c.Admin().ArchiveBase(ctx)
		return err
	})
	p.sites[1] = startStandby(t, config(1))
	return p
}

// insist repeats a call on the nodes of a site until it succeeds.
func (p *sitePair) insist(site int, call func(context.Context, *cache.Cache) error) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	for {
		err := p.sites[site].reach(p.rng.IntN(p.sites[site].Nodes()), func(n *node.Node) error { return call(ctx, publicAPI(n)) })
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			p.t.Fatalf("site %d: %v", site, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// regroup gives both sites several Raft groups, so that replay needs two-phase commit.
func (p *sitePair) regroup() {
	for site, c := range p.sites {
		p.insist(site, func(ctx context.Context, _ *cache.Cache) error { return c.node(0).Regroup(ctx, 2+2*site) })
		p.insist(site, func(ctx context.Context, c *cache.Cache) error {
			shards, err := c.Admin().Shards(ctx)
			if slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return len(s.Replicas) != 3 }) {
				return errors.New("replicas are still moving")
			}
			return err
		})
	}
	time.Sleep(5 * time.Second) // for the replicas of the catalog
}

// startClients pays on whichever site accepts it, and reads on both. Every payment has succeeded when stop returns.
func (p *sitePair) startClients(payers int, pause time.Duration) (stop func()) {
	var stopped atomic.Bool
	var clients sync.WaitGroup
	for i := range payers + 1 {
		rng := testkit.Fork(p.rng)
		clients.Go(func() {
			for !stopped.Load() {
				if i == payers {
					p.view(rng)
					think(rng, time.Second/2)
				} else {
					p.pay(rng)
					think(rng, pause)
				}
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		clients.Wait()
	}
	p.t.Cleanup(stop)
	return stop
}

func (p *sitePair) pay(rng *rand.Rand) {
	payment := sitePayment{id: cache.NewRequestID(), from: 1 + rng.IntN(switchAccounts-1)}
	p.mu.Lock()
	p.payments = append(p.payments, payment)
	p.mu.Unlock()
	for attempt := 0; !p.t.Failed(); attempt++ {
		ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Second)
		err := p.sites[attempt%2].reach(rng.IntN(12), func(n *node.Node) error { return payment.make(ctx, publicAPI(n)) })
		cancel()
		if err == nil {
			return
		}
		think(rng, time.Duration(attempt%2)*200*time.Millisecond)
	}
}

func switchBalances(ctx context.Context, c *cache.Cache, opts ...cache.TxOption) (balances [switchAccounts]int, err error) {
	err = c.View(ctx, func(tx *cache.Tx) error {
		for i := range balances {
			item, err := tx.Get(switchAccount(i))
			if err != nil && !errors.Is(err, cache.ErrNotFound) {
				return err
			}
			balances[i], _ = strconv.Atoi(string(item.Value)) // a missing account has 0
		}
		return nil
	}, opts...)
	return balances, err
}

// view checks that a standby shows whole payments.
func (p *sitePair) view(rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Second)
	defer cancel()
	var opts []cache.TxOption
	if rng.IntN(4) == 0 {
		opts = append(opts, cache.Pinned())
	}
	_ = p.sites[rng.IntN(2)].reach(rng.IntN(12), func(n *node.Node) error {
		if n.SiteRole() != cache.SiteStandby {
			return nil
		}
		balances, err := switchBalances(ctx, publicAPI(n), opts...)
		if err != nil {
			return err
		}
		total := 0
		for _, balance := range balances {
			total += balance
		}
		if total != 0 {
			p.t.Errorf("a standby shows part of a payment: %v", balances)
		}
		p.views.Add(1)
		return nil
	})
}

// whileKilling makes a call, and cuts the power of one node of that site at about the same time. It prefers the archiving node.
func (p *sitePair) whileKilling(site int, call func(context.Context, *cache.Cache) error) {
	c, rng := p.sites[site], testkit.Fork(p.rng)
	victim := rng.IntN(c.Nodes())
	if status, err := c.node(victim).ArchiveStatus(p.t.Context()); err == nil && status.Node != "" && rng.IntN(2) == 0 {
		victim = slices.IndexFunc(c.peers, func(n peer) bool { return n.Node == status.Node })
	}
	var killer sync.WaitGroup
	defer killer.Wait()
	killer.Go(func() {
		think(rng, 4*time.Millisecond<<rng.IntN(8))
		c.Crash(rng, 0, victim)
	})
	p.insist(site, call)
	killer.Wait()
	c.Start(victim)
}

func demoteSite(ctx context.Context, c *cache.Cache) error {
	_, err := c.Admin().Demote(ctx)
	return err
}

func promoteSite(force bool) func(context.Context, *cache.Cache) error {
	return func(ctx context.Context, c *cache.Cache) error {
		_, err := c.Admin().Promote(ctx, cache.PromoteOptions{Force: force})
		return err
	}
}

// wantExactBalances checks that a site has each payment once.
func (p *sitePair) wantExactBalances(site int) {
	p.t.Helper()
	var want, got [switchAccounts]int
	for _, payment := range p.payments {
		want[payment.from]--
		want[0]++
	}
	p.insist(site, func(ctx context.Context, c *cache.Cache) (err error) {
		got, err = switchBalances(ctx, c)
		return err
	})
	if got != want {
		p.t.Fatalf("site %d has the balances %v, want %v", site, got, want)
	}
}

// failOver loses the primary under load, retries every payment on the standby, and restarts the old primary.
func (p *sitePair) failOver() {
	stop := p.startClients(6, 200*time.Millisecond)
	time.Sleep(2*time.Second + upTo(p.rng, time.Second))
	old := p.sites[p.active]
	old.Crash(p.rng, 0, old.running()...)
	p.active = 1 - p.active
	began := time.Now()
	p.insist(p.active, promoteSite(true))
	p.t.Logf("the forced promotion took %v", time.Since(began))
	stop()
	for _, payment := range p.payments {
		p.insist(p.active, payment.make)
	}
	p.wantExactBalances(p.active)
	p.slow.Store(true)
	var restarts sync.WaitGroup
	for i := range old.Nodes() {
		restarts.Go(func() {
			old.Start(i)
			for ctx := p.t.Context(); !p.t.Failed(); time.Sleep(50 * time.Millisecond) {
				superseded := old.node(i).SiteRole() == cache.SiteSuperseded
				if _, err := publicAPI(old.node(i)).Put(ctx, cache.K("late", ""), nil); !errors.Is(err, cache.ErrStandby) {
					p.t.Errorf("node %d of the old primary: %v", i, err)
				}
				if superseded {
					return
				}
			}
		})
	}
	restarts.Wait()
}

func switchRepeatedly(t *testing.T, rounds int) {
	p := newSitePair(t, 3, 4)
	for i := range p.sites[1].Nodes() {
		p.sites[1].Jump(i, -3*time.Second) // nothing keeps the clocks of two sites together
	}
	stop := p.startClients(6, 200*time.Millisecond)
	p.regroup()
	var took []time.Duration
	for range rounds {
		began := time.Now()
		p.whileKilling(p.active, demoteSite)
		p.active = 1 - p.active
		p.whileKilling(p.active, promoteSite(false))
		took = append(took, time.Since(began).Round(100*time.Millisecond))
		time.Sleep(time.Second + upTo(p.rng, 2*time.Second))
	}
	stop()
	time.Sleep(10 * time.Second)
	for site := range p.sites {
		p.wantExactBalances(site)
	}
	t.Logf("%d payments, %d views of a standby, switchovers with two crashes each: %v", len(p.payments), p.views.Load(), took)
	if p.views.Load() == 0 {
		t.Error("no view of a standby has succeeded")
	}
	p.failOver()
	p.sites[p.active].MustAgree(t.Context())
}

func TestSwitchovers(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSwitchovers) {
		return
	}
	switchRepeatedly(t, 2)
}

func TestTwentySwitchovers(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestTwentySwitchovers) {
		return
	}
	switchRepeatedly(t, testkit.Sized(20, 4))
}

// TestFailoverRightAfterAFailback restarts nodes whose directories still show the lineage from before both switchovers.
func TestFailoverRightAfterAFailback(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFailoverRightAfterAFailback) {
		return
	}
	p := newSitePair(t, 3, 1)
	for site := range p.sites {
		p.insist(site, demoteSite)
		p.insist(1-site, promoteSite(false))
	}
	p.failOver()
}

// TestStandbyLag measures the age of the standby's position at about 2,000 payments per second, and then a switchover.
func TestStandbyLag(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestStandbyLag) {
		return
	}
	p := newSitePair(t, 3, 3)
	time.Sleep(10 * time.Second)
	began := time.Now()
	stop := p.startClients(testkit.Sized(128, 10), 100*time.Millisecond)
	time.Sleep(2 * time.Second)
	var worst time.Duration
	for range 40 {
		time.Sleep(100 * time.Millisecond)
		p.insist(1, func(ctx context.Context, c *cache.Cache) error {
			status, err := c.Admin().StandbyStatus(ctx)
			worst = max(worst, time.Since(status.Time))
			return err
		})
	}
	switching := time.Now()
	p.insist(0, demoteSite)
	p.insist(1, promoteSite(false))
	took := time.Since(switching)
	stop()
	p.wantExactBalances(1)
	t.Logf("%.0f payments/s: lag up to %v, switchover in %v", float64(len(p.payments))/switching.Sub(began).Seconds(), worst, took)
	if worst > 3*time.Second || took > 10*time.Second {
		t.Error("want a lag below 3 s and a switchover below 10 s, in simulated time")
	}
}
