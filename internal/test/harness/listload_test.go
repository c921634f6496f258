package harness

import (
	"context"
	"errors"
	"flag"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	listRounds = flag.Int("listrounds", 1, "rounds of the test of transactions on lists under faults")
	listTime   = flag.Duration("listtime", time.Minute, "how long a round of it lasts")
)

// leastListTxns must succeed in each second of a round for it to say anything.
const leastListTxns = 10

// TestTransactionsAreStrictlySerializable lets clients append to lists and read them
// while all kinds of faults hit the cluster, and looks for an order that explains
// what they saw.
func TestTransactionsAreStrictlySerializable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTransactionsAreStrictlySerializable) {
		return
	}
	for range *listRounds {
		listRound(t)
		if t.Failed() {
			return
		}
	}
}

func listRound(t *testing.T) {
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 5, Seed: rng.Uint64()})
	defer c.close()
	ctx := testkit.Context(t)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	least := leastListTxns * int(listTime.Seconds())
	l := &ListLoad{Cluster: c, Clients: 24, Duration: *listTime, AtLeast: least, Timeout: 2 * time.Second, Think: 2 * time.Second, Rand: testkit.Fork(rng)}
	nemesis := &Nemesis{Cluster: c, Rand: testkit.Fork(rng), Longest: *longest, Jump: jumpPastDeadlines}
	faults := faultsIn(*listTime)
	l.Scans = new(ScanHits)
	l.Enough = func() bool { return nemesis.AtLeast(faults)() && l.Scans.Enough() }
	attack, end := context.WithCancel(ctx)
	var attacker sync.WaitGroup
	attacker.Go(func() { nemesis.Run(attack) })
	follow := newFollowers(t, c, rng, base.All())
	follow.start(attack, &attacker)
	l.Run(ctx)
	end()
	attacker.Wait()
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	txns, err := l.Finish(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if s := c.Shortcuts(); s.UnconfirmedReruns == 0 || s.HeldCommits == 0 {
		t.Errorf("the transactions have missed a shortcut: %+v", s)
	}
	follow.check(ctx)
	c.MustAgree(ctx)
	stats := listStats(txns)
	t.Logf("%v; %d faults (%v)", stats, nemesis.Total(), nemesis)
	if err := CheckLists(txns); err != nil {
		t.Error(err)
	}
	if stats.OK < least || nemesis.Total() < faults || !l.Scans.Enough() {
		t.Errorf("too little happened: %v, %d faults, hits of the scan cache: %v", stats, nemesis.Total(), l.Scans.Enough())
	}
}

// Lists that are read one by one are of different moments: that must be found.
func TestTornReadsAreFound(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestTornReadsAreFound) {
		return
	}
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 5, Seed: rng.Uint64()})
	ctx := testkit.Context(t)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	l := &ListLoad{Cluster: c, Clients: 16, Duration: time.Second, Timeout: 10 * time.Second, Rand: testkit.Fork(rng), Torn: true}
	for range 20 {
		l.Run(ctx)
		var fault *ListError
		if err := CheckLists(l.recorded); errors.As(err, &fault) {
			t.Log(fault)
			return
		}
		l.recorded = nil // its lists are known no more, so it begins with others
		l.appends.Add(activeLists * listElements)
	}
	t.Error("reads of different moments pass for one")
}
