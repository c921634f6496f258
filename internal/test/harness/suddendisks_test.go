package harness

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
)

var suddenEpisodes = flag.Int("suddenepisodes", 10, "episodes on each cluster of TestSuddenSlowDisks")

// TestSuddenSlowDisks makes all disks of an idle cluster slow at the same moment, so that most nodes have not noticed it when a
// leader begins its first slow sync. No group may hold an election while all are slow. When they recover, a leader that is
// still in its last slow sync is the only slow node, so its followers may replace it.
func TestSuddenSlowDisks(t *testing.T) {
	testkit.RowOnly(t)
	for _, nodes := range []int{3, 5, 6} {
		for _, leases := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d-nodes-leases-%t", nodes, leases), testkit.Bubble(func(t *testing.T) {
				needsBlockingDisks(t)
				rng := testkit.Rand(t)
				c := NewCluster(t, ClusterConfig{Nodes: nodes, Shards: 6, Seed: rng.Uint64(), Tune: func(cfg *node.Config) {
					cfg.Cluster.Raft.ReadLeases = leases
				}})
				time.Sleep(time.Minute) // for the leaders to be spread
				for range *suddenEpisodes {
					slowDownSuddenly(t, c, rng)
				}
			}))
		}
	}
}

// slowDownSuddenly is one episode, with a single write or with writers on all nodes.
func slowDownSuddenly(t *testing.T, c *Cluster, rng *rand.Rand) {
	s := slowDisks{nodes: c.Nodes(), sync: someSlowSync(rng), slow: allSlow, end: leaderStays}
	ctx, before := testkit.Context(t), latestTerms(t, c)
	s.slowDown(c, 0)
	more, stop := context.WithTimeout(ctx, 10*s.sync)
	defer stop()
	writers := &timedWriters{cluster: c, pause: s.sync / 3, counts: map[base.Key]int{}}
	if rng.IntN(4) == 0 {
		writers.start(ctx, more, c.running())
	} else {
		writers.call(ctx, timedCall{kind: oneKey, node: rng.IntN(c.Nodes())}, base.K(fmt.Sprint(rng.Uint64()), ""))
	}
	<-more.Done()
	writers.group.Wait()
	after := latestTerms(t, c)
	if !maps.Equal(before, after) {
		t.Errorf("%v: the terms of the groups were %v, and are now %v", s, before, after)
	}
	s.speedUp(c)
	time.Sleep(20*time.Second + upTo(rng, time.Second)) // for the nodes to forget the slow syncs
	s.checkRule(t, writers.calls, time.Time{})
	if !maps.Equal(after, latestTerms(t, c)) {
		t.Logf("%v: a leader was replaced when the disks recovered", s)
		time.Sleep(2 * time.Minute) // for the leaders to be spread again
	}
}

// latestTerms returns the highest term of each group.
func latestTerms(t *testing.T, c *Cluster) map[base.GroupID]uint64 {
	terms := map[base.GroupID]uint64{}
	for _, i := range c.running() {
		for _, r := range c.node(i).Replicas(t.Context()) {
			terms[r.Group] = max(terms[r.Group], r.Term)
		}
	}
	return terms
}

// TestFailedLeaderIsNotTakenForSlow measures in simulated time how long the followers of an idle cluster wait for a failed leader.
// The limit is for the median, because a split vote takes another timeout.
func TestFailedLeaderIsNotTakenForSlow(t *testing.T) {
	testkit.RowOnly(t)
	const rounds = 9
	hang := func(c *Cluster, rng *rand.Rand, leader int) { c.members[leader].hang.Begin(testdisk.HangWrites, rng) }
	silence := func(c *Cluster, _ *rand.Rand, leader int) { c.Net.Isolate(c.Address(leader)) }
	for _, test := range []struct {
		name        string
		fail        func(c *Cluster, rng *rand.Rand, leader int)
		sync, limit time.Duration
	}{
		{name: "hung disk", fail: hang, limit: time.Second},
		{name: "silent", fail: silence, limit: time.Second},
		{name: "silent, slow disks", fail: silence, sync: time.Second, limit: 6 * time.Second},
	} {
		t.Run(test.name, testkit.Bubble(func(t *testing.T) {
			needsBlockingDisks(t)
			rng := testkit.Rand(t)
			c := NewCluster(t, ClusterConfig{Nodes: 3, Shards: 6, Seed: rng.Uint64()})
			s := slowDisks{nodes: 3, sync: test.sync, slow: allSlow}
			var waits []time.Duration
			for range rounds {
				time.Sleep(20*time.Second + upTo(rng, time.Second))
				leader := someLeader(t, c)
				s.slowDown(c, leader)
				test.fail(c, rng, leader)
				writers := &timedWriters{cluster: c, counts: map[base.Key]int{}}
				writers.callOnce(t.Context(), leader)
				waits = append(waits, awaitOtherLeader(t, c, leader))
				s.speedUp(c)
				c.members[leader].hang.End()
				c.Net.Heal()
				writers.group.Wait()
			}
			slices.Sort(waits)
			t.Logf("the leaders were replaced after %v", waits)
			if median := waits[rounds/2]; median > test.limit {
				t.Errorf("the median is %v, limit %v", median, test.limit)
			}
		}))
	}
}

// awaitOtherLeader returns how long it takes until another node leads the only data group of a cluster of three.
func awaitOtherLeader(t *testing.T, c *Cluster, old int) time.Duration {
	began, follower := time.Now(), c.node((old+1)%3)
	testkit.Eventually(t, time.Minute, "another leader", func() bool {
		return slices.ContainsFunc(follower.Replicas(t.Context()), func(r replication.ReplicaStatus) bool {
			return r.Group != base.CatalogGroup && r.LeaderNode != "" && r.LeaderNode != c.peers[old].Node
		})
	})
	return time.Since(began)
}
