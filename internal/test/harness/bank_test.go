package harness

import (
	"context"
	"errors"
	"flag"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var (
	bankRounds = flag.Int("bankrounds", 1, "rounds of the bank test under faults")
	bankKeys   = flag.Int("bankaccounts", 1000, "how many accounts it has, and a tenth as many clients")
	bankTime   = flag.Duration("banktime", time.Minute, "how long a round of it lasts")
)

// TestBank moves money over all shards of a cluster while all kinds of faults hit
// it. No reader may ever see money that is not there, and every transfer must be
// applied once or not at all, as its client was told.
func TestBank(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBank) {
		return
	}
	for range *bankRounds {
		bankRound(t)
		if t.Failed() {
			return
		}
	}
}

// jumpPastDeadlines is by how much clocks jump where transactions are to be ended by others:
// longer than they may hold keys.
const jumpPastDeadlines = 8 * time.Second

// bankRound makes transfers between accounts on five shards, so that four of five
// have theirs on two of them.
func bankRound(t *testing.T) {
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 5, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		// What may still be repeated is remembered all the same.
		cfg.Requests = node.RequestConfig{Retention: time.Second, MaxPerShard: 1}
	}})
	defer c.close() // the rounds must not pile up
	ctx := testkit.Context(t)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	accounts := *bankKeys
	if testing.Short() { // with the race detector a sum of so many would not end in time
		accounts = min(accounts, 100)
	}
	b := &Bank{
		Cluster: c, Accounts: accounts, Balance: 100, Tellers: max(accounts/10, 12), Auditors: 3,
		Duration: *bankTime, AtLeast: leastTransfers(), Timeout: 2 * time.Second, Think: 2 * time.Second, Rand: testkit.Fork(rng),
	}
	if err := b.Open(ctx); err != nil {
		t.Fatal(err)
	}
	nemesis := &Nemesis{Cluster: c, Rand: testkit.Fork(rng), Longest: *longest, Jump: jumpPastDeadlines}
	faults := faultsIn(*bankTime)
	b.Enough = nemesis.AtLeast(faults)
	attack, end := context.WithCancel(ctx)
	var attacker sync.WaitGroup
	attacker.Go(func() { nemesis.Run(attack) })
	follow := newFollowers(t, c, rng, accountsIn(), rowsIn(), base.Primary(bankAccount(0).Primary), base.All())
	follow[0].Total = b.Accounts * b.Balance
	follow.start(attack, &attacker)
	began := time.Now()
	b.Run(ctx)
	took := time.Since(began)
	end()
	attacker.Wait()
	if err := errors.Join(c.Ready(ctx), b.Check(ctx)); err != nil {
		t.Error(err)
	}
	follow.check(ctx)
	c.MustAgree(ctx)
	stats := b.Stats()
	t.Logf("%v in %v; %d faults (%v)", stats, took, nemesis.Total(), nemesis)
	if !b.shown() || nemesis.Total() < faults {
		t.Errorf("too little happened: %v, %d faults", stats, nemesis.Total())
	}
	if s := c.Shortcuts(); s.FilteredIDs == 0 || s.UnconfirmedReruns == 0 {
		t.Errorf("the transfers have missed a shortcut: %+v", s)
	}
}

// TestBankIsFollowedToSixNodesAndBack: while nodes join, lose power, leave and die, watches that go on with the cursor of the one
// before have the right total after each transaction.
func TestBankIsFollowedToSixNodesAndBack(t *testing.T) {
	testkit.RowOnly(t)
	if testkit.Simulate(t, TestBankIsFollowedToSixNodesAndBack) {
		return
	}
	testkit.NotShort(t)
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := NewCluster(t, ClusterConfig{Nodes: churnCopies, Spare: churnMost - churnCopies, Shards: 6, Seed: rng.Uint64()})
	u := &churner{t: t, ctx: ctx, c: c, rng: testkit.Fork(rng), in: map[int]bool{0: true, 1: true, 2: true}}
	b := &Bank{Cluster: c, Accounts: 40, Balance: 100, Tellers: 6, Auditors: 1, Timeout: 2 * time.Second, Think: time.Second, Rand: testkit.Fork(rng)}
	if err := errors.Join(c.Ready(ctx), b.Open(ctx)); err != nil {
		t.Fatal(err)
	}
	work, end := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer end()
	clients.Go(func() { b.Run(work) })
	follow := newFollowers(t, c, rng, accountsIn())
	follow[0].Total, follow[0].Most = b.Accounts*b.Balance, 50
	follow.start(work, &clients)
	for _, change := range []func(){u.add, u.add, u.add, u.drain, u.kill, u.drain} {
		change()
		u.settled()
		i, _ := u.some()
		c.Crash(rng, 50, i)
		time.Sleep(5 * time.Second)
		u.start(i)
		u.settled()
	}
	end()
	clients.Wait()
	if err := errors.Join(c.Ready(ctx), b.Check(ctx)); err != nil {
		t.Error(err)
	}
	follow.check(ctx)
	if stats := b.Stats(); stats.Applied < 100 || follow[0].Stats().Watches < 5 {
		t.Errorf("too little happened: %v", stats)
	}
}

// leastTransfers must have been applied in a round for it to say anything.
func leastTransfers() int { return 10 * int(bankTime.Seconds()) }

// The check of the bank must find what it is there to find.
func TestBankFindsFaults(t *testing.T) {
	testkit.CITier(t)
	made := func(outcome base.Outcome) *transfer {
		return &transfer{id: base.NewRequestID(), from: 0, to: 1, amount: 30, outcome: outcome}
	}
	for _, c := range []struct {
		name    string
		outcome base.Outcome
		row     bool
		left    string
		right   string
		fault   bool
	}{
		{"applied", base.OutcomeApplied, true, "70", "130", false},
		{"not applied", base.OutcomeNotApplied, false, "100", "100", false},
		{"unknown", base.OutcomeUnknown, true, "70", "130", false},
		{"unknown and not applied", base.OutcomeUnknown, false, "100", "100", false},
		{"lost", base.OutcomeApplied, false, "100", "100", true},
		{"refused and applied", base.OutcomeNotApplied, true, "70", "130", true},
		{"half of it", base.OutcomeApplied, true, "70", "100", true},
		{"twice", base.OutcomeApplied, true, "40", "160", true},
		{"a lost account", base.OutcomeApplied, true, "70", "", true},
	} {
		b := &Bank{Accounts: 2, Balance: 100}
		tr := made(c.outcome)
		b.mu.transfers = append(b.mu.transfers, tr)
		rows := map[base.Key]string{}
		if c.row {
			rows[tr.row()] = tr.text()
		}
		b.compare(map[base.Key]string{bankAccount(0): c.left, bankAccount(1): c.right}, rows)
		if found := len(b.mu.faults) > 0; found != c.fault {
			t.Errorf("%s: found %v", c.name, b.mu.faults)
		}
	}
}
