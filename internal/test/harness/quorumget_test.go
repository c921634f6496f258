package harness

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/leasefault"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/shard"
)

// quorumShards is more than the groups that a cluster of the test starts with.
const quorumShards = 8

// quorumLab is a leaseLab without leases, in which two nodes lack a replica of each shard.
type quorumLab struct {
	*leaseLab
	shards int
}

func newQuorumLab(t *testing.T, voters, shards int, faults leasefault.Faults) quorumLab {
	l := quorumLab{shards: shards}
	l.leaseLab = newLeaseLab(t, ClusterConfig{Nodes: voters + 2, Shards: shards, Tune: func(cfg *node.Config) {
		cfg.Cluster.Raft.ReadLeases = false
		cfg.Cluster.Replication = voters
	}}, faults)
	l.plain = true // with all variants on seven nodes, a stall overlaps more reads than the checker can order
	l.awaitUse = l.awaitQuorumGets
	testkit.Eventually(t, time.Minute, "all replicas", func() bool {
		followers, _ := l.roles(base.ShardID(shards - 1))
		return len(followers) == voters-1
	})
	l.rest()
	return l
}

// roles returns the running nodes that follow in the group of a shard, and those without a replica.
func (l quorumLab) roles(id base.ShardID) (followers, outsiders []int) {
	shards, err := l.node(l.running()[0]).Shards(l.ctx)
	l.must(err)
	for _, i := range l.running() {
		switch name := l.peers[i].Node; {
		case !slices.Contains(shards[id].Replicas, name):
			outsiders = append(outsiders, i)
		case name != shards[id].Leader:
			followers = append(followers, i)
		}
	}
	return followers, outsiders
}

func (l quorumLab) someFollower() int {
	followers, _ := l.roles(0)
	return followers[l.rng.IntN(len(followers))]
}

// awaitQuorumGets returns once a node without a replica reads faster than two round trips can be.
func (l quorumLab) awaitQuorumGets(keys []base.Key) {
	const twoRoundTrips = 4 * leaseLatency / 2
	testkit.Eventually(l.t, time.Minute, "a get in one round trip", func() bool {
		time.Sleep(leaseWarmup)
		_, outsiders := l.roles(shard.Of(keys[0].Primary, l.shards))
		for range 20 {
			began := time.Now()
			_, err := l.node(outsiders[0]).Get(l.ctx, keys[0], base.ReadOptions{})
			if responded := err == nil || errors.Is(err, base.ErrNotFound); responded && time.Since(began) < twoRoundTrips {
				return true
			}
		}
		return false
	})
}

// deposed checks a history in which the voters take their leader for dead, while the other nodes still reach it.
func (l quorumLab) deposed() error {
	leader := l.Address(l.leader())
	followers, _ := l.roles(0)
	defer l.Net.Heal()
	return l.check(func() {
		l.Net.RefuseDials(leader)
		for _, i := range followers {
			l.Net.RefuseDials(l.Address(i))
			l.Net.Cut(leader, l.Address(i))
		}
		time.Sleep(time.Second)
	})
}

// TestQuorumGetsAreLinearizable injects faults while nodes without a replica read in one round trip.
func TestQuorumGetsAreLinearizable(t *testing.T) {
	testkit.CITier(t)
	for name, voters := range map[string]int{"three voters": 3, "five voters": 5} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			l := newQuorumLab(t, voters, quorumShards, leasefault.Faults{})
			passes := func(fault string, err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("%s: %v", fault, err)
				}
				l.rest()
			}
			for range *leaseRounds {
				passes("deposed leader", l.deposed())
				passes("isolated leader", l.isolated(l.leader(), 1200*time.Millisecond))
				passes("isolated follower", l.isolated(l.someFollower(), leaseWarmup))
				passes("stalled leader", l.stalled(l.leader()))
				passes("stalled follower", l.stalled(l.someFollower()))
				to := l.peers[l.someFollower()].Node
				passes("transfer", l.check(func() { l.must(l.node(0).TransferLeader(l.ctx, 0, to)) }))
			}
			passes("regrouping", l.check(func() { l.must(l.node(0).Regroup(l.ctx, quorumShards)) }))
			old := l.peers[l.leader()].Node
			passes("move", l.check(func() { l.must(l.node(0).Drain(l.ctx, old, false, func(base.Progress) {})) }))
		}))
	}
}

// The checker must find a stale read if only the leader is asked.
func TestQuorumGetsNeedTheirWitnesses(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestQuorumGetsNeedTheirWitnesses) {
		return
	}
	l := newQuorumLab(t, 3, 1, leasefault.Faults{TrustLeaders: true})
	for round := range 40 {
		if _, stale := errors.AsType[*LinearError](l.deposed()); stale {
			t.Logf("found in history %d", round+1)
			return
		}
		l.rest()
	}
	t.Error("no stale read was found")
}
