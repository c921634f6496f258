package harness

import (
	"context"
	"errors"
	"flag"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/leasefault"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

var leaseRounds = flag.Int("leaserounds", 1, "how often a cluster with read leases goes through all faults")

// rejected checks a history in which the others take a running node for dead.
func (l *leaseLab) rejected(i int) error {
	defer l.restart(i)
	return l.check(func() { l.reject(i) })
}

// isolated checks a history with a silent partition.
func (l *leaseLab) isolated(i int, length time.Duration) error {
	return l.check(func() {
		l.Net.Isolate(l.Address(i))
		time.Sleep(length)
		l.Net.Heal()
	})
}

// stalled checks a history in which a node's messages, promises among them, take longer than a lease.
func (l *leaseLab) stalled(i int) error {
	return l.check(func() {
		l.Net.SetLimp(l.Address(i), faultnet.Limp{Delay: 120 * time.Millisecond})
		time.Sleep(300 * time.Millisecond)
		l.Net.SetLimp(l.Address(i), faultnet.Limp{})
	})
}

// forgotten checks a history in which a follower forgets its promise: it restarts with leases off, just as the leader is rejected.
func (l *leaseLab) forgotten() error {
	leader, follower := l.leader(), l.follower()
	l.disabled.Store(l.peers[follower].Node, true)
	err := l.check(func() {
		l.Crash(l.rng, 100, follower)
		l.reject(leader)
		l.Start(follower)
	})
	l.disabled.Clear()
	l.restart(leader)
	l.restart(follower)
	return err
}

// transferred checks a history with a leadership transfer, after which the old leader is disconnected.
func (l *leaseLab) transferred() error {
	from, to := l.leader(), l.follower()
	defer l.Net.Heal()
	return l.check(func() {
		l.must(l.node(to).TransferLeader(l.ctx, 0, l.peers[to].Node))
		l.Net.Isolate(l.Address(from))
	})
}

// moved checks a history in which the spare node takes over the replicas of another.
func (l *leaseLab) moved() error {
	const spare = 3
	old := l.peers[l.rng.IntN(3)].Node
	l.members[spare].later = true
	return l.check(func() {
		l.Start(spare)
		l.must(l.node(spare).Drain(l.ctx, old, false, func(base.Progress) {}))
	})
}

// TestLeasesAreLinearizable injects faults while all nodes hold leases, by clocks that are as slow as is allowed.
func TestLeasesAreLinearizable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeasesAreLinearizable) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 3, Spare: 1, Shards: 2}, leasefault.Faults{ClockLoss: 0.099})
	passes := func(fault string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", fault, err)
		}
		l.rest()
	}
	for round := range *leaseRounds {
		passes("rejected leader", l.rejected(l.leader()))
		passes("isolated follower", l.isolated(l.follower(), leaseWarmup))
		passes("stalled leader", l.stalled(l.leader()))
		passes("transfer", l.transferred())
		if !testing.Short() {
			passes("isolated leader", l.isolated(l.leader(), 1200*time.Millisecond))
			passes("rejected follower", l.rejected(l.follower()))
			passes("stalled follower", l.stalled(l.follower()))
			passes("forgotten promise", l.forgotten())
			passes("bad frames", l.check(func() {
				l.Net.SetFaults(badFrames())
				time.Sleep(time.Second)
				l.Net.SetFaults(faultnet.Faults{})
			}))
		}
		passes("regrouping", l.check(func() { l.must(l.node(0).Regroup(l.ctx, 2-round%2)) }))
	}
	passes("move", l.moved())
}

// With five replicas, the leader needs the promises of two others, and followers get no lease.
func TestLeasesWithFiveReplicas(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeasesWithFiveReplicas) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 5, Shards: 1, Tune: func(cfg *node.Config) { cfg.Cluster.Replication = 5 }}, leasefault.Faults{})
	l.awaitSpread(l.ctx, 1, 5)
	l.rest()
	l.wantHolders(l.leader())
	l.must(l.rejected(l.leader()))
}

// The checker must find a stale read without any one of the three rules, and with the stopped clock of a paused virtual machine.
func TestBrokenLeasesAreFound(t *testing.T) {
	testkit.CITier(t)
	rejectLeader := func(l *leaseLab) error { return l.rejected(l.leader()) }
	isolateFollower := func(l *leaseLab) error { return l.isolated(l.follower(), leaseWarmup) }
	for name, c := range map[string]struct {
		faults leasefault.Faults
		check  func(*leaseLab) error
	}{
		"rule 1":        {leasefault.Faults{HelpLaterTerms: true}, rejectLeader},
		"rule 2":        {leasefault.Faults{CommitWithoutHolders: true}, isolateFollower},
		"rule 3":        {leasefault.Faults{IgnoreReceived: true}, isolateFollower},
		"stopped clock": {leasefault.Faults{ClockLoss: 1}, isolateFollower},
	} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			l := newLeaseLab(t, ClusterConfig{Nodes: 3, Shards: 1}, c.faults)
			for round := range 40 {
				if _, ok := errors.AsType[*LinearError](c.check(l)); ok {
					t.Logf("found in history %d", round+1)
					return
				}
				l.rest()
			}
			t.Error("no stale read was found")
		}))
	}
}

// Views under leases see whole two-phase commits and shared adds, also on nodes that lack some groups.
func TestLeasesKeepTransactionsSerializable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestLeasesKeepTransactionsSerializable) {
		return
	}
	l := newLeaseLab(t, ClusterConfig{Nodes: 4, Shards: 4}, leasefault.Faults{})
	l.awaitSpread(l.ctx, 4, 3)
	l.rest()
	const length, think = 2 * time.Second, 60 * time.Millisecond
	lists := &ListLoad{Cluster: l.Cluster, Clients: 8, Duration: length, AtLeast: 100, Timeout: time.Second, Think: think, Rand: testkit.Fork(l.rng)}
	bank := &Bank{
		Cluster: l.Cluster, Accounts: 12, Balance: 100, Tellers: 4, Auditors: 4, Hot: []int{0},
		Duration: length, AtLeast: 50, Timeout: time.Second, Think: think, Rand: testkit.Fork(l.rng),
	}
	l.must(bank.Open(l.ctx))
	var clients sync.WaitGroup
	clients.Go(func() { lists.Run(l.ctx) })
	clients.Go(func() { bank.Run(l.ctx) })
	time.Sleep(length / 2)
	victim := l.leader()
	l.reject(victim)
	time.Sleep(leaseWarmup)
	l.restart(victim)
	clients.Wait()
	l.rest()
	txns, err := lists.Finish(l.ctx)
	l.must(err)
	l.must(errors.Join(CheckLists(txns), bank.Check(l.ctx)))
	if hits := l.hits(l.running()...); hits < 20 {
		t.Errorf("only %d reads used a lease", hits)
	}
}

// TestLeasesOfPausedProcesses stops each process for longer than a lease, and the leader for longer than an election. Reads
// that were sent to it meanwhile run as soon as it resumes. Time is real, as the processes are.
func TestLeasesOfPausedProcesses(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ctx, rng := testkit.Context(t), testkit.Rand(t)
	c := StartProcesses(t, ProcessesConfig{Nodes: 3, Shards: 1, ReadLeases: true})
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	rec := NewRecorder(200_000)
	work, stop := context.WithCancel(ctx)
	defer stop()
	var clients sync.WaitGroup
	for _, w := range []Workload{
		{Clients: 3, Think: 40 * time.Millisecond, Mix: Mix{Put: 1}},
		{Clients: 6, Think: 20 * time.Millisecond, Mix: Mix{Get: 1}, Timeout: 200 * time.Millisecond},
	} {
		w.Keys = Keys(2)
		w.Rand = testkit.Fork(rng)
		clients.Go(func() { w.Run(work, rec, c.Client) })
	}
	leader := c.leader(ctx, t)
	for i, pause := range []time.Duration{400 * time.Millisecond, 400 * time.Millisecond, 1500 * time.Millisecond} {
		time.Sleep(500 * time.Millisecond)
		victim := (leader + 1 + i) % 3
		c.Suspend(victim)
		time.Sleep(pause)
		c.Resume(victim)
	}
	err := c.Ready(ctx)
	stop()
	clients.Wait()
	t.Log(rec.History().Stats())
	if err := errors.Join(err, CheckLinear(rec.History(), LinearConfig{})); err != nil {
		t.Error(err)
	}
}

// leader returns the node that leads the first shard.
func (c *Processes) leader(ctx context.Context, t *testing.T) (leader int) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "a leader", func() bool {
		a, err := c.nodes[0].ask(ctx, Call{Do: askDescribe})
		if err != nil || len(a.Shards) == 0 {
			return false
		}
		leader = slices.IndexFunc(c.nodes, func(n *process) bool { return n.cfg.Node == a.Shards[0].Leader })
		return leader >= 0
	})
	return leader
}
