package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var slowRounds = flag.Int("slowrounds", 6, "random rounds of TestSlowDisksAtRandom")

// The rule for slow disks, as docs/reliability.md states it: a write takes at most so many syncs, and ruleSlack.
const (
	oneGroupSyncs = 10
	twoGroupSyncs = 20 // a transaction across groups
	failoverSyncs = 50 // in addition, if a leader fails meanwhile
	ruleSlack     = 3 * time.Second
)

// leaderEnd is what happens to a leader while the disks are slow.
type leaderEnd string

const (
	leaderStays  leaderEnd = "stays"
	leaderKilled leaderEnd = "killed"
	leaderSilent leaderEnd = "silent"
)

// slowDisks is a scenario in which some nodes sync slowly.
type slowDisks struct {
	nodes int
	sync  time.Duration
	// slow has a bit for each slow node. The lowest is that of a leader, and the others follow in the order of the nodes.
	slow   uint
	end    leaderEnd
	leases bool
	phase  time.Duration // how long the writers run before the leader ends
}

// slowAftermath is how long the writers run after the leader has ended.
const slowAftermath = time.Minute

const allSlow = ^uint(0)

// String implements fmt.Stringer.
func (s slowDisks) String() string {
	return fmt.Sprintf("%v-on-%0*b-leader-%s-leases-%t", s.sync, s.nodes, s.slow&(1<<s.nodes-1), s.end, s.leases)
}

func someSlowDisks(rng *rand.Rand) slowDisks {
	s := slowDisks{
		nodes:  []int{3, 3, 5, 6}[rng.IntN(4)],
		sync:   someSlowSync(rng).Round(10 * time.Millisecond),
		slow:   allSlow,
		end:    []leaderEnd{leaderStays, leaderKilled, leaderSilent}[rng.IntN(3)],
		leases: rng.IntN(2) == 0,
		phase:  time.Minute,
	}
	if rng.IntN(3) > 0 {
		s.slow = 1 + rng.UintN(1<<s.nodes-1)
	}
	return s
}

func needsBlockingDisks(t *testing.T) {
	if !testdisk.DisksMayBlock() {
		t.Skip("needs -anyhang: make soak builds the runtime for it")
	}
}

// TestSlowDisks has the scenarios that an election with a fixed timeout does not survive.
func TestSlowDisks(t *testing.T) {
	testkit.RowOnly(t)
	for _, sync := range []time.Duration{400 * time.Millisecond, time.Second, 2 * time.Second} {
		for _, slow := range []uint{allSlow, 0b010, 0b100, 0b110} {
			for _, end := range []leaderEnd{leaderKilled, leaderSilent} {
				s := slowDisks{nodes: 3, sync: sync, slow: slow, end: end, phase: 45 * time.Second}
				t.Run(s.String(), testkit.Bubble(s.run))
			}
		}
	}
}

func TestSlowDisksKeepTheirLeaders(t *testing.T) {
	testkit.RowOnly(t)
	for _, nodes := range []int{3, 6} {
		s := slowDisks{nodes: nodes, sync: time.Second, slow: allSlow, end: leaderStays, phase: 10 * time.Minute}
		t.Run(s.String(), testkit.Bubble(s.run))
	}
}

func TestSlowDisksAtRandom(t *testing.T) {
	testkit.RowOnly(t)
	rng := testkit.Rand(t)
	for range *slowRounds {
		s := someSlowDisks(rng)
		t.Run(s.String(), testkit.Bubble(s.run))
	}
}

// run checks the rule for slow disks, linearizability, that each write is applied once, and what doctor says.
func (s slowDisks) run(t *testing.T) {
	needsBlockingDisks(t)
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := NewCluster(t, ClusterConfig{Nodes: s.nodes, Shards: 6, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.ReadLeases = s.leases
	}})
	time.Sleep(time.Minute + upTo(rng, time.Second)) // for the leaders to be spread
	victim := someLeader(t, c)
	survivors := slices.DeleteFunc(c.running(), func(i int) bool { return i == victim && s.end != leaderStays })
	slow := s.slowDown(c, victim)
	defer s.speedUp(c)

	giveUp, cancel := context.WithTimeout(ctx, s.phase+slowAftermath+3*slowCallTimeout)
	defer cancel()
	more, stop := context.WithTimeout(ctx, s.phase+slowAftermath)
	defer stop()
	writers := &timedWriters{cluster: c, pause: s.sync / 3}
	writers.start(giveUp, more, survivors)
	rec := NewRecorder(1_000_000)
	registers := Workload{Clients: 6, Keys: Keys(30), Duration: s.phase + slowAftermath, Timeout: slowCallTimeout, Think: s.sync, Rand: testkit.Fork(rng)}
	var others sync.WaitGroup
	others.Go(func() { registers.Run(giveUp, rec, c.VariedClient) })
	if s.leases {
		others.Go(func() { keepLeasesBusy(more, c, survivors[0], registers.Keys[0]) })
	}

	time.Sleep(2 * s.sync) // the first slow sync looks like a hang, so its leader is not reported
	watchLeaders(t, c, survivors[0], len(slow) == s.nodes, s.phase+upTo(rng, s.sync))
	mustNameSlowDisks(t, c, survivors[0], slow)
	failed := s.endLeader(c, rng, victim)
	if !failed.IsZero() { // the other writers may be waiting for calls that began earlier
		writers.callOnce(giveUp, survivors[0])
	}
	writers.group.Wait()
	others.Wait()
	s.checkRule(t, writers.calls, failed)

	s.speedUp(c)
	c.Net.Heal()
	c.Start(victim)
	if err := errors.Join(c.Ready(ctx), registers.ReadFinally(ctx, rec, c.Client(0)), writers.checkCounts(ctx, c.Client(0))); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(CheckSessions(rec.History()), CheckLinear(rec.History(), LinearConfig{Dir: t.ArtifactDir()})); err != nil {
		t.Error(err)
	}
	c.MustAgree(ctx)
}

// slowDown returns the nodes whose disks it has slowed down.
func (s slowDisks) slowDown(c *Cluster, leader int) (slow []int) {
	for bit := range s.nodes {
		if s.slow&(1<<bit) != 0 {
			slow = append(slow, (leader+bit)%s.nodes)
			c.SlowSyncs((leader+bit)%s.nodes, s.sync)
		}
	}
	return slow
}

func (s slowDisks) speedUp(c *Cluster) {
	for i := range s.nodes {
		c.SlowSyncs(i, 0)
	}
}

// endLeader returns when the leader has failed; the zero time if it stays.
func (s slowDisks) endLeader(c *Cluster, rng *rand.Rand, leader int) time.Time {
	switch s.end {
	case leaderKilled:
		c.Crash(rng, 100, leader)
	case leaderSilent:
		c.Net.Isolate(c.Address(leader))
	default:
		return time.Time{}
	}
	return time.Now()
}

// keepLeasesBusy reads often enough for a node to hold read leases.
func keepLeasesBusy(ctx context.Context, c *Cluster, node int, key base.Key) {
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		_, _, _ = c.Client(node).Get(ctx, key)
	}
}

// watchLeaders waits for so long, and asks a node for the leaders every second. If all disks are slow, they must stay the same.
// Otherwise a node with a fast disk may replace a slow leader.
func watchLeaders(t *testing.T, c *Cluster, asked int, allAreSlow bool, wait time.Duration) {
	leaders := func() (names []string) {
		shards, err := c.node(asked).Shards(t.Context())
		for _, s := range shards {
			names = append(names, s.Leader)
		}
		return append(names, fmt.Sprint(err))
	}
	end, first := time.Now().Add(wait), leaders()
	for allAreSlow && time.Until(end) > 10*time.Second {
		time.Sleep(time.Second)
		if now := leaders(); !slices.Equal(now, first) {
			t.Errorf("the leaders were %q, and are now %q", first, now)
			break
		}
	}
	time.Sleep(time.Until(end))
}

// mustNameSlowDisks wants doctor to name the slow disks, and no others. It must not report an outage.
func mustNameSlowDisks(t *testing.T, c *Cluster, asked int, slow []int) {
	d, err := c.node(asked).Diagnose(t.Context())
	if err != nil {
		t.Errorf("doctor: %v", err)
		return
	}
	for i, p := range c.peers {
		named := slices.ContainsFunc(d.Problems, func(problem base.Problem) bool { return problem.Node == p.Node && problem.Name == "slow_disk" })
		if named != slices.Contains(slow, i) {
			t.Errorf("doctor names the disk of %s: %t, in %+v", p.Node, named, d.Problems)
		}
	}
	namesTheCause := d.OK && len(d.Problems) > 0 && d.Problems[0].Name == "slow_disk"
	if len(slow) == len(c.peers) && !namesTheCause {
		t.Errorf("doctor does not name the disks as the cause: %+v", d)
	}
}

// limit returns how long a call may take by the rule.
func (s slowDisks) limit(call timedCall, failover bool) time.Duration {
	syncs := oneGroupSyncs
	if s.nodes > 3 && call.kind != oneKey {
		syncs = twoGroupSyncs
	}
	if failover {
		syncs += failoverSyncs
	}
	return time.Duration(syncs)*s.sync + ruleSlack
}

// checkRule wants each call to succeed in time, and at its first attempt unless a leader has failed.
func (s slowDisks) checkRule(t *testing.T, calls []timedCall, failed time.Time) {
	failoverEnd := failed.Add(failoverSyncs*s.sync + ruleSlack)
	var steady, inFailover time.Duration // the longest calls
	firstWrite, broken := failoverEnd, 0
	for _, call := range calls {
		failover := call.ended.After(failed) && call.began.Before(failoverEnd)
		retried := len(call.failures) > 0 && !failover
		if retried || call.took() > s.limit(call, failover) {
			broken++
			if broken <= maxReported {
				t.Errorf("%s on node %d took %v from %s on, limit %v; errors: %v",
					call.kind, call.node, call.took(), call.began.Format(time.TimeOnly), s.limit(call, failover), errors.Join(call.failures...))
			}
		}
		if failover {
			inFailover = max(inFailover, call.took())
		} else {
			steady = max(steady, call.took())
		}
		if call.began.After(failed) && call.ended.Before(firstWrite) {
			firstWrite = call.ended
		}
	}
	t.Logf("%d calls, of which %d broke the rule; the longest took %.1f syncs, and %.1f in a failover", len(calls), broken, s.syncs(steady), s.syncs(inFailover))
	if !failed.IsZero() {
		t.Logf("the first new write has succeeded %v after the failure", firstWrite.Sub(failed).Round(100*time.Millisecond))
	}
}

func (s slowDisks) syncs(d time.Duration) float64 { return d.Seconds() / s.sync.Seconds() }

// TestSlowLeaderIsReplaced is the shortest scenario, in real time for machines without the runtime of -anyhang. It has no time limits.
func TestSlowLeaderIsReplaced(t *testing.T) {
	testkit.CITier(t)
	testkit.NotShort(t)
	t.Parallel()
	rng, ctx := testkit.Rand(t), testkit.Context(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 2, Seed: rng.Uint64()})
	s := slowDisks{nodes: 3, sync: 700 * time.Millisecond, slow: allSlow, end: leaderKilled}
	leader := someLeader(t, c)
	s.slowDown(c, leader)
	defer s.speedUp(c)
	s.endLeader(c, rng, leader)
	for _, kind := range []callKind{oneKey, readFirst} {
		if err := countOnce(ctx, c.node((leader+1)%3), kind, base.NewRequestID(), Keys(2)); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
}
