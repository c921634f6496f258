package harness

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/indexes"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var tableFaults = flag.Int("tablefaults", 20, "how many faults each topology of the table checker gets")

// tableTopology is a cluster, and the nodes that its clients call.
type tableTopology struct {
	name   string
	nodes  int
	shards int
	groups int                // 0 leaves them to the cluster
	peers  int                // further nodes, with NoReplicas
	tune   func(*node.Config) // may be nil
	// callable returns the nodes that clients call. If it is nil, they call all.
	callable func(*Cluster) []int
}

func standaloneTables() tableTopology {
	return tableTopology{name: "standalone", nodes: 1, shards: 4, tune: func(cfg *node.Config) { cfg.Cluster = nil }}
}

func tableTopologies() []tableTopology {
	return []tableTopology{
		standaloneTables(),
		{name: "three nodes", nodes: 3, shards: 4},
		{name: "six nodes", nodes: 6, shards: 6, groups: 3},
		{name: "nodes without a replica", nodes: 6, shards: 1, callable: nodesWithoutReplicas},
		{name: "peers without replicas", nodes: 3, shards: 4, peers: 2, callable: func(*Cluster) []int { return []int{3, 4} }},
	}
}

// nodesWithoutReplicas returns the nodes that do not store the only shard.
func nodesWithoutReplicas(c *Cluster) (nodes []int) {
	holders := c.node(0).NodesOf(cache.K("any", ""))
	for i, p := range c.peers {
		if !slices.Contains(holders, p.Node) {
			nodes = append(nodes, i)
		}
	}
	if len(nodes) != len(c.peers)-3 {
		c.t.Fatalf("the shard is on %v", holders)
	}
	return nodes
}

// tableRun is the table checker on a cluster of its own.
type tableRun struct {
	*tableChecker
	t        *testing.T
	rng      *rand.Rand
	cluster  atomic.Pointer[Cluster] // a promotion replaces it
	callable []int
}

func newTableRun(t *testing.T) *tableRun {
	var reported sync.Map
	violation := func(format string, args ...any) {
		if _, again := reported.LoadOrStore(format, true); !again {
			t.Errorf(format, args...)
		}
	}
	return &tableRun{tableChecker: &tableChecker{violation: violation, alone: true}, t: t, rng: testkit.Rand(t)}
}

// config has limits with which a build of a hundred rows takes many transactions.
func (r *tableRun) config(topology tableTopology) ClusterConfig {
	return ClusterConfig{Nodes: topology.nodes, Spare: topology.peers, Shards: topology.shards, Seed: r.rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Limits.MaxBatchOps = 32
		cfg.Eviction = []base.EvictionRule{{Prefix: evictedTickets, MaxBytes: 3000}}
		if topology.tune != nil {
			topology.tune(cfg)
		}
	}}
}

func (r *tableRun) start(topology tableTopology) *Cluster {
	c := NewCluster(r.t, r.config(topology))
	r.cluster.Store(c)
	for i := topology.nodes; i < c.Nodes(); i++ {
		c.members[i].later, c.members[i].noReplicas = true, true
		c.Start(i)
	}
	if topology.groups > 0 {
		r.insist("several groups", func(ctx context.Context, _ *rand.Rand, _ *cache.Cache) error {
			return c.node(0).Regroup(ctx, topology.groups)
		})
	}
	if topology.nodes > 3 {
		time.Sleep(30 * time.Second) // for the replicas to move
	}
	if topology.callable != nil {
		r.callable = topology.callable(c)
	}
	return c
}

// tableAction is one action of a client.
type tableAction func(context.Context, *rand.Rand, *cache.Cache) error

func (r *tableRun) call(ctx context.Context, rng *rand.Rand, action tableAction) error {
	ctx, cancel := context.WithTimeout(ctx, lifeCall)
	defer cancel()
	c := r.cluster.Load()
	at := rng.IntN(c.Nodes())
	if r.callable != nil {
		at = oneOf(rng, r.callable...)
	}
	return c.reach(at, func(n *node.Node) error { return action(ctx, rng, publicAPI(n)) })
}

// insist repeats an action until it succeeds.
func (r *tableRun) insist(what string, action tableAction) {
	r.t.Helper()
	deadline := time.Now().Add(2 * progressTimeout)
	for err := r.call(r.t.Context(), r.rng, action); err != nil; err = r.call(r.t.Context(), r.rng, action) {
		if time.Now().After(deadline) {
			r.violation("waited in vain for %s: %v", what, err)
			return
		}
		time.Sleep(time.Second / 4)
	}
}

// startClients runs writers, readers, workers and a deployer until stop is called.
func (r *tableRun) startClients() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var clients sync.WaitGroup
	start := func(count int, pause time.Duration, action tableAction) {
		for range count {
			rng := testkit.Fork(r.rng)
			clients.Go(func() {
				for ctx.Err() == nil {
					_ = r.call(ctx, rng, action) // it may fail during a fault, and awaitSituations requires progress
					think(rng, pause)
				}
			})
		}
	}
	start(5, 400*time.Millisecond, r.write)
	start(2, 600*time.Millisecond, r.read)
	start(3, 2*time.Second, r.work)
	start(1, 3*time.Second, r.deploy)
	start(1, 4*time.Second, r.watchEviction)
	return func() {
		cancel()
		clients.Wait()
	}
}

// watchEviction asks any node, since only leaders evict.
func (r *tableRun) watchEviction(ctx context.Context, rng *rand.Rand, _ *cache.Cache) error {
	c := r.cluster.Load()
	return c.reach(rng.IntN(c.Nodes()), func(n *node.Node) error {
		rules, err := n.Eviction(ctx)
		if len(rules) > 0 && rules[0].Evicted > 0 {
			r.saw("rows evicted")
		}
		return err
	})
}

// awaitSituations keeps the clients running until each situation that the checker is about has come up.
func (r *tableRun) awaitSituations() {
	missing := func() []string {
		return r.unseen("found by ref", "found by email", "found by due", "found by tag", "several pages", "index not ready",
			"duplicate refused", "old program wrote", "old program refused", "build interrupted", "build stopped at a duplicate",
			"index dropped", "stale entries removed", "rows evicted", "raw write refused", "rows imported", "new value refused",
			"ranges merged", "row claimed", "queue drained", "rows deleted", "job interrupted", "job finished")
	}
	for deadline := time.Now().Add(10 * time.Minute); len(missing()) > 0; time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			r.violation("the run proves little without these situations: %q", missing())
			return
		}
	}
}

// under runs the clients during an event, and then checks the idle table.
func (r *tableRun) under(event func()) {
	stop := r.startClients()
	event()
	r.awaitSituations()
	stop()
	r.insist("exact entries", r.checkIdle)
	r.t.Logf("%d rows written; %v", r.serials.Load(), r.seen)
}

// inject hits a cluster with a number of faults.
func (r *tableRun) inject(c *Cluster, faults int) {
	nemesis := &Nemesis{Cluster: c, Rand: testkit.Fork(r.rng), Longest: 10 * time.Second}
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() { nemesis.Run(ctx) })
	for enough := nemesis.AtLeast(faults); !enough(); {
		time.Sleep(time.Second)
	}
	cancel()
	running.Wait()
	r.t.Log(nemesis)
}

func checkTables(t *testing.T, faults int, topologies ...tableTopology) {
	for _, topology := range topologies {
		t.Run(topology.name, testkit.Bubble(func(t *testing.T) {
			r := newTableRun(t)
			c := r.start(topology)
			r.under(func() { r.inject(c, faults) })
		}))
	}
}

// TestIndexedTables compares lookups with the model of a table, beside writes through the table and past it, expiry, eviction,
// range deletions, imports, builds and drops.
func TestIndexedTables(t *testing.T) {
	testkit.CITier(t)
	checkTables(t, 2, tableTopologies()[:2]...)
}

func TestIndexedTablesUnderFaults(t *testing.T) {
	testkit.RowOnly(t)
	checkTables(t, *tableFaults, tableTopologies()...)
}

// TestIndexedTablesAcrossPromotions switches to a standby, and then loses that site and promotes the first one by force. Each
// happens during a build, which the other site resumes.
func TestIndexedTablesAcrossPromotions(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestIndexedTablesAcrossPromotions) {
		return
	}
	r := newTableRun(t)
	stores := []base.ObjectStore{archiver.DirStore(t.TempDir()), archiver.DirStore(t.TempDir())}
	site := func(i, nodes int) tableTopology {
		return tableTopology{nodes: nodes, shards: 4, tune: func(cfg *node.Config) {
			cfg.Archive = archiver.Options{Store: stores[i], Interval: time.Second, BaseEvery: time.Hour, Retention: time.Hour}
			cfg.Standby = node.StandbyConfig{Source: stores[1-i], Reads: true}
		}}
	}
	first := r.start(site(0, 3))
	r.insist("a base", func(ctx context.Context, _ *rand.Rand, c *cache.Cache) error {
		_, err := c.Admin().ArchiveBase(ctx)
		return err
	})
	config := r.config(site(1, 4))
	config.Seed = first.cfg.Seed // which decides whether the disks are encrypted
	second := startStandby(t, config)
	promote := func(c *Cluster, force bool) {
		r.cluster.Store(c)
		r.insist("the promotion", func(ctx context.Context, _ *rand.Rand, c *cache.Cache) error { return promoteSite(force)(ctx, c) })
	}
	r.under(func() {
		r.awaitBuild(second)
		r.insist("the demotion", func(ctx context.Context, _ *rand.Rand, c *cache.Cache) error { return demoteSite(ctx, c) })
		promote(second, false)
	})
	r.under(func() {
		r.awaitBuild(first)
		second.Crash(r.rng, 0, second.running()...)
		promote(first, true)
		time.Sleep(10 * time.Second)
	})
	if len(r.unseen("standby read")) > 0 {
		t.Error("no lookup on a standby has succeeded")
	}
}

// awaitBuild checks lookups on a standby for a while, and until the primary has an unfinished build.
func (r *tableRun) awaitBuild(standby *Cluster) {
	building := func(index cache.IndexInfo) bool { return index.State == cache.IndexBuilding }
	for began, unfinished := time.Now(), false; !unfinished || time.Since(began) < 20*time.Second; time.Sleep(time.Second / 4) {
		ctx, cancel := context.WithTimeout(r.t.Context(), lifeCall)
		if r.read(ctx, r.rng, publicAPI(standby.node(r.rng.IntN(standby.Nodes())))) == nil {
			r.saw("standby read")
		}
		tables, _ := publicAPI(r.cluster.Load().node(0)).Admin().Tables(ctx)
		unfinished = len(tables) > 0 && tables[0].Name == "tickets" && slices.ContainsFunc(tables[0].Indexes, building)
		cancel()
	}
}

// TestBrokenIndexRulesAreFound removes each of the rules of package indexes. The violation must come from a comparison
// with the model.
func TestBrokenIndexRulesAreFound(t *testing.T) {
	testkit.CITier(t)
	for name, faults := range map[string]func(*cache.Cache) indexes.Faults{
		"entries are trusted":       func(*cache.Cache) indexes.Faults { return indexes.Faults{TrustEntries: true} },
		"entries are written apart": entriesWrittenApart,
		"the record is cached":      func(*cache.Cache) indexes.Faults { return indexes.Faults{CacheRecord: true} },
		"rows are not guarded":      func(*cache.Cache) indexes.Faults { return indexes.Faults{SkipGuard: true} },
		"listed rows are trusted":   func(*cache.Cache) indexes.Faults { return indexes.Faults{SkipRecheck: true} },
		"jobs repeat rows":          func(*cache.Cache) indexes.Faults { return indexes.Faults{RepeatRows: true} },
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			r := newTableRun(t)
			var found atomic.Pointer[string]
			r.violation = func(format string, args ...any) {
				if !strings.HasPrefix(format, "a repair") && !strings.HasPrefix(format, "the new program") {
					found.CompareAndSwap(nil, new(fmt.Sprintf(format, args...)))
				}
			}
			r.faults = func(c *cache.Cache) indexes.Faults {
				broken := faults(c)
				broken.SkipFunctionCheck = true
				return broken
			}
			r.start(standaloneTables())
			stop := r.startClients()
			for deadline := time.Now().Add(10 * time.Minute); found.Load() == nil && time.Now().Before(deadline); {
				time.Sleep(time.Second)
			}
			stop()
			time.Sleep(time.Second) // for the last entries
			if found.Load() == nil {
				t.Fatalf("the checker finds nothing in %d writes", r.serials.Load())
			}
			t.Logf("after %d writes: %.300s", r.serials.Load(), *found.Load())
		}))
	}
}

// entriesWrittenApart stores the entries of each write in a batch of their own, 10 ms after the row.
func entriesWrittenApart(c *cache.Cache) indexes.Faults {
	return indexes.Faults{WriteEntries: func(writes []base.Write) {
		var ops []cache.Op
		for _, w := range writes {
			op := cache.DeleteOp(w.Key)
			if w.Kind == base.WritePut {
				op = cache.PutOp(w.Key, w.Value, cache.ExpiresAt(w.ExpiresAt.Time()))
			}
			ops = append(ops, op)
		}
		time.AfterFunc(10*time.Millisecond, func() { _, _ = c.MultiPut(context.Background(), ops) })
	}}
}
