package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/leasefault"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// leaseWarmup is long enough for frequent readers to get leases, and for a lease to expire.
const leaseWarmup = 150 * time.Millisecond

// leaseLatency is the mean latency of a message. It takes half of that at least.
const leaseLatency = 500 * time.Microsecond

// leaseLab is a cluster with read leases, in simulated time.
type leaseLab struct {
	*Cluster
	t          *testing.T
	ctx        context.Context
	rng        *rand.Rand
	registries sync.Map // node ID -> *prometheus.Registry of its latest start
	disabled   sync.Map // IDs of the nodes that start without leases
	histories  int
	plain      bool // clients make only gets and single writes
	// awaitUse returns once reads of some keys take the path that is under test. By default that is a lease.
	awaitUse func(keys []base.Key)
}

func newLeaseLab(t *testing.T, cfg ClusterConfig, faults leasefault.Faults) *leaseLab {
	l := &leaseLab{t: t, ctx: testkit.Context(t), rng: testkit.Rand(t)}
	l.awaitUse = l.awaitLease
	tune := cfg.Tune
	cfg.Seed = l.rng.Uint64()
	cfg.Tune = func(cfg *node.Config) {
		registry := prometheus.NewRegistry()
		l.registries.Store(cfg.NodeID, registry)
		_, disabled := l.disabled.Load(cfg.NodeID)
		cfg.Registerer = registry
		cfg.Cluster.HideCalls = true // a transfer that the test has not asked for would suspend the leases
		cfg.Cluster.Raft.ReadLeases = !disabled
		cfg.Cluster.Raft.LeaseFaults = &faults
		if tune != nil {
			tune(cfg)
		}
	}
	l.Cluster = NewCluster(t, cfg)
	l.Net.SetLatency(leaseLatency)
	l.rest()
	return l
}

func (l *leaseLab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// rest waits until the cluster has recovered from a fault.
func (l *leaseLab) rest() {
	l.t.Helper()
	l.must(l.Ready(l.ctx))
	time.Sleep(3 * time.Second)
}

// leader returns the node that leads the first shard.
func (l *leaseLab) leader() (leader int) {
	testkit.Eventually(l.t, time.Minute, "a leader", func() bool {
		shards, err := l.node(l.running()[0]).Shards(l.ctx)
		if err != nil {
			return false
		}
		leader = slices.IndexFunc(l.peers, func(p peer) bool { return p.Node == shards[0].Leader })
		return leader >= 0
	})
	return leader
}

// follower returns one of the first three nodes that does not lead the first shard.
func (l *leaseLab) follower() int { return (l.leader() + 1 + l.rng.IntN(2)) % 3 }

// hits returns how many reads the nodes have served under a lease since they started.
func (l *leaseLab) hits(nodes ...int) (hits int) {
	for _, i := range nodes {
		registry, _ := l.registries.Load(l.peers[i].Node)
		families, err := registry.(*prometheus.Registry).Gather()
		l.must(err)
		for _, family := range families {
			for _, m := range family.GetMetric() {
				if family.GetName() == "cache_lease_reads_total" && m.GetLabel()[1].GetValue() == "hit" {
					hits += int(m.GetCounter().GetValue())
				}
			}
		}
	}
	return hits
}

// reject disconnects a node like a firewall that rejects connections. The others take it for dead and elect a leader at once,
// while it keeps serving its own callers. It needs a restart afterward.
func (l *leaseLab) reject(i int) { l.members[i].instance.Load().endpoint.Cut() }

func (l *leaseLab) restart(i int) {
	l.Crash(l.rng, 100, i)
	l.Start(i)
}

// background runs functions until stop is called.
func (l *leaseLab) background(all ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	for _, fn := range all {
		running.Go(func() { fn(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// keepReading gives all nodes a reason to hold leases until stop is called.
func (l *leaseLab) keepReading() (stop func()) {
	w := Workload{Clients: l.Nodes(), Keys: Keys(2), Think: 10 * time.Millisecond, Mix: Mix{Get: 1}, Rand: testkit.Fork(l.rng)}
	stop = l.background(func(ctx context.Context) { w.Run(ctx, NewRecorder(100_000), l.Client) })
	time.Sleep(leaseWarmup)
	return stop
}

// check injects a fault while all nodes read and write a few new keys, and returns whether the history is linearizable.
// Readers never write, so those of a disconnected node use its lease to the end.
func (l *leaseLab) check(fault func()) error {
	l.histories++
	var keys []base.Key
	for i := range 3 {
		keys = append(keys, base.K(fmt.Sprint("lease-", l.histories, "-", i), "k"))
	}
	rec := NewRecorder(200_000)
	run := func(clients int, think time.Duration, mix Mix) func(context.Context) {
		w := Workload{Clients: clients * l.Nodes(), Keys: keys, Think: think, Mix: mix, Timeout: time.Second, Rand: testkit.Fork(l.rng)}
		if l.plain {
			return func(ctx context.Context) { w.Run(ctx, rec, l.Client) }
		}
		return func(ctx context.Context) { w.Run(ctx, rec, l.VariedClient) }
	}
	readers := int(variants)
	if l.plain {
		readers = 2
	}
	stop := l.background(run(readers, 13*time.Millisecond, Mix{Get: 1}), run(1, 40*time.Millisecond, Mix{Put: 9, Delete: 1}))
	defer stop()
	l.awaitUse(keys)
	fault()
	time.Sleep(leaseWarmup)
	stop()
	return CheckLinear(rec.History(), LinearConfig{})
}

func (l *leaseLab) awaitLease([]base.Key) {
	before := l.hits(l.running()...)
	testkit.Eventually(l.t, time.Minute, "reads under a lease", func() bool {
		time.Sleep(leaseWarmup + upTo(l.rng, 50*time.Millisecond))
		return l.hits(l.running()...) > before
	})
}
