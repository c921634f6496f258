package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var overloadTime = flag.Duration("overloadtime", 20*time.Second, "how long a cluster is overloaded under faults")

// attempted is a write of a key that no other call writes, and its result.
type attempted struct {
	key base.Key
	err error
}

// TestOverloadUnderFaults has far more callers than a cluster takes, each with little time, while
// all kinds of faults hit it. What was acknowledged must be there, and what was refused must not. For
// a write of unknown outcome Outcome tells it later, unless the node was restarted.
func TestOverloadUnderFaults(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOverloadUnderFaults) {
		return
	}
	const callers = 300 // of which 50 may wait on each node
	rng := testkit.Rand(t)
	c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 5, Seed: rng.Uint64(), Tune: func(cfg *node.Config) { cfg.Limits.MaxInFlight = 50 }})
	ctx := testkit.Context(t)
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	nemesis := &Nemesis{Cluster: c, Rand: testkit.Fork(rng), Longest: time.Second, Jump: time.Millisecond}
	attack, end := context.WithCancel(ctx)
	var attacker, all sync.WaitGroup
	attacker.Go(func() { nemesis.Run(attack) })
	follow := newFollowers(t, c, rng, base.All())
	follow.start(attack, &attacker)
	began := time.Now()
	var applied, overloaded atomic.Bool
	made := make([][]attempted, callers)
	for i := range callers {
		rng, client := testkit.Fork(rng), c.Client(i)
		all.Go(func() {
			for n := 0; !enough(began, *overloadTime, applied.Load() && overloaded.Load()); n++ {
				a := attempted{key: overloadKey(i, n)}
				think(rng, time.Second)
				patience := time.Duration(1+rng.IntN(100)) * time.Millisecond
				call, cancel := context.WithTimeout(ctx, patience)
				_, a.err = client.Put(call, base.Write{Key: a.key, Value: []byte("v")})
				cancel()
				if a.err == nil {
					applied.Store(true)
				} else if errors.Is(a.err, base.ErrOverloaded) {
					overloaded.Store(true)
				}
				made[i] = append(made[i], a)
			}
		})
	}
	all.Wait()
	end()
	attacker.Wait()
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	told := map[string]int{}
	for i, one := range made {
		c.mustBeTrue(ctx, i, one, told)
	}
	follow.check(ctx)
	t.Logf("%d operations: %v; %d faults (%v)", told["applied"]+told["not applied"]+told["overloaded"], told, nemesis.Total(), nemesis)
	if told["applied"] == 0 || told["overloaded"] == 0 {
		t.Error("no overload")
	}
}

// overloadKey is the key of the nth write of a caller.
func overloadKey(caller, n int) base.Key {
	return base.K(fmt.Sprint("overload", caller), fmt.Sprint(n))
}

// mustBeTrue compares the answers to the writes of a caller with the stored data, and counts the answers in told.
func (c *Cluster) mustBeTrue(ctx context.Context, caller int, one []attempted, told map[string]int) {
	outcomes := make([]base.Outcome, len(one))
	for j, a := range one { // before the look at what is stored: until then a write may still be applied
		var kind string
		outcomes[j], kind = c.outcomeOf(ctx, a)
		told[kind]++
	}
	stored := map[base.Key]base.Version{}
	err := c.on(0, func(n *node.Node) error {
		for it, err := range n.RangeScan(ctx, base.Primary(overloadKey(caller, 0).Primary), base.ReadOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
			stored[it.Key] = it.Version
		}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	for j, a := range one {
		version := stored[a.key]
		if outcomes[j] != base.OutcomeUnknown && (version != 0) != (outcomes[j] == base.OutcomeApplied) {
			c.t.Errorf("%v: the caller was told %v (%v), stored is version %d", a.key, outcomes[j], a.err, version)
		}
	}
}

// outcomeOf returns what a caller was told, or is told when it asks again, and a name for that.
func (c *Cluster) outcomeOf(ctx context.Context, a attempted) (outcome base.Outcome, told string) {
	outcome = base.OutcomeApplied
	var e *base.Error
	if errors.As(a.err, &e) {
		outcome = e.Outcome
	} else if a.err != nil {
		outcome = base.OutcomeUnknown // the node has crashed
	}
	switch {
	case errors.Is(a.err, base.ErrOverloaded):
		return outcome, "overloaded"
	case outcome == base.OutcomeUnknown && e != nil && base.IsNodeRequestID(e.RequestID):
		err := c.on(0, func(n *node.Node) (err error) {
			outcome, _, err = n.Outcome(ctx, e.RequestID)
			return err
		})
		if err != nil {
			c.t.Errorf("%v: %v", a.key, err)
		}
		return outcome, "unknown at first"
	}
	return outcome, outcome.String()
}
