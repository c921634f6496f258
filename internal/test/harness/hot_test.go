package harness

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/shard"
)

var hotTime = flag.Duration("hottime", 20*time.Second, "how long a test with hot accounts runs under faults")

const (
	hotShards   = 4
	hotAccounts = 60
)

// newGroupedCluster starts four nodes with one raft group for each shard. Each group has no replica on one of the nodes.
func newGroupedCluster(t *testing.T, rng *rand.Rand) *Cluster {
	t.Helper()
	ctx := testkit.Context(t)
	c := NewCluster(t, ClusterConfig{Nodes: 4, Shards: hotShards, Seed: rng.Uint64()})
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 5*time.Minute, "one group for each shard", func() bool { return c.node(0).Regroup(ctx, hotShards) == nil })
	return c
}

// hotAccountsOf returns n accounts on different shards. They sort last, so their shards rarely store the request id of a transfer.
func hotAccountsOf(n int) (hot []int) {
	taken := map[base.ShardID]bool{}
	for i := hotAccounts - 1; len(hot) < n; i-- {
		if id := shard.Of(bankAccount(i).Primary, hotShards); !taken[id] {
			hot, taken[id] = append(hot, i), true
		}
	}
	return hot
}

// underFaults runs a workload while the nemesis strikes and the followers watch.
func underFaults(t *testing.T, c *Cluster, rng *rand.Rand, follow followers, run func(enough func() bool)) {
	t.Helper()
	ctx := testkit.Context(t)
	nemesis := &Nemesis{Cluster: c, Rand: testkit.Fork(rng), Longest: 5 * time.Second, Jump: jumpPastDeadlines}
	attack, end := context.WithCancel(ctx)
	var attacker sync.WaitGroup
	attacker.Go(func() { nemesis.Run(attack) })
	follow.start(attack, &attacker)
	run(nemesis.AtLeast(faultsIn(*hotTime)))
	end()
	attacker.Wait()
	t.Logf("%d faults (%v)", nemesis.Total(), nemesis)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestBankWithOneHotAccount(t *testing.T) {
	testkit.RowOnly(t)
	if !testkit.Simulate(t, TestBankWithOneHotAccount) {
		hotBankRound(t, 1)
	}
}

func TestBankWithTwoHotAccounts(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestBankWithTwoHotAccounts) {
		hotBankRound(t, 2)
	}
}

// hotBankRound is bankRound on several raft groups, with hot accounts in every transfer.
func hotBankRound(t *testing.T, hot int) {
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := newGroupedCluster(t, rng)
	b := &Bank{
		Cluster: c, Accounts: hotAccounts, Balance: 100, Tellers: 32, Auditors: 2, Hot: hotAccountsOf(hot),
		Duration: *hotTime, AtLeast: 25 * int(hotTime.Seconds()), Timeout: 2 * time.Second, Think: 400 * time.Millisecond, Rand: testkit.Fork(rng),
	}
	if err := b.Open(ctx); err != nil {
		t.Fatal(err)
	}
	follow := newFollowers(t, c, rng, accountsIn(), base.Primary(bankAccount(b.Hot[hot-1]).Primary))
	follow[0].Total = b.Accounts * b.Balance
	follow[0].NoPrevious, follow[1].NoPrevious = true, hot == 1 // so that the adds to the first hot account stay shared
	underFaults(t, c, rng, follow, func(enough func() bool) {
		b.Enough = enough
		b.Run(ctx)
	})
	if err := b.Check(ctx); err != nil {
		t.Error(err)
	}
	follow.check(ctx)
	c.MustAgree(ctx)
	t.Log(b.Stats())
	if !b.shown() {
		t.Error("too little happened")
	}
}

func TestListsWithOneHotCounter(t *testing.T) {
	testkit.RowOnly(t)
	if !testkit.Simulate(t, TestListsWithOneHotCounter) {
		hotListRound(t, 1)
	}
}

func TestListsWithTwoHotCounters(t *testing.T) {
	testkit.CITier(t)
	if !testkit.Simulate(t, TestListsWithTwoHotCounters) {
		hotListRound(t, 2)
	}
}

// hotListRound is listRound on several raft groups, with hot counters in every writing transaction.
func hotListRound(t *testing.T, hot int) {
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := newGroupedCluster(t, rng)
	least := 25 * int(hotTime.Seconds())
	l := &ListLoad{Cluster: c, Clients: 32, Duration: *hotTime, AtLeast: least, Timeout: 2 * time.Second, Think: 400 * time.Millisecond, Rand: testkit.Fork(rng)}
	for _, account := range hotAccountsOf(hot) {
		l.Hot = append(l.Hot, bankAccount(account))
	}
	follow := newFollowers(t, c, rng, base.All(), base.Primary(l.Hot[len(l.Hot)-1].Primary))
	follow[0].NoPrevious, follow[1].NoPrevious = true, len(l.Hot) == 1 // so that the adds to the first hot key stay shared
	underFaults(t, c, rng, follow, func(enough func() bool) {
		l.Enough = enough
		l.Run(ctx)
	})
	txns, err := l.Finish(ctx)
	if err := errors.Join(err, CheckLists(txns)); err != nil {
		t.Error(err)
	}
	follow.check(ctx)
	c.MustAgree(ctx)
	stats := listStats(txns)
	t.Log(stats)
	if stats.OK < least {
		t.Error("too little happened")
	}
}

func TestBankFindsWrongSums(t *testing.T) {
	for _, c := range []struct {
		name        string
		amount, sum int // of the second transfer, and what it returned for the payee
		fault       bool
	}{
		{"serial", 30, 160, false},
		{"sum without the first transfer", 30, 130, true},
		{"overdrawn", 80, 210, true},
	} {
		b := &Bank{Accounts: 2, Balance: 100}
		first := &transfer{id: base.NewRequestID(), to: 1, amount: 30}
		second := &transfer{id: base.NewRequestID(), to: 1, amount: c.amount, sums: map[int]int{1: c.sum}}
		b.mu.transfers = []*transfer{second, first}
		b.replay(map[base.Key]base.Version{first.row(): 1, second.row(): 2})
		if found := len(b.mu.faults) > 0; found != c.fault {
			t.Errorf("%s: found %v", c.name, b.mu.faults)
		}
	}
}
