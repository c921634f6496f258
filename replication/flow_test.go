package replication

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/lni/dragonboat/v4"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// applyDelay is an apply lock that makes each step of a state machine take an adjustable time.
type applyDelay struct{ nanos atomic.Int64 }

func (d *applyDelay) Lock()               { time.Sleep(time.Duration(d.nanos.Load())) }
func (*applyDelay) Unlock()               {}
func (d *applyDelay) set(t time.Duration) { d.nanos.Store(int64(t)) }

// writeMiBs writes values of 1 MiB at full speed, and returns their number and the longest time without a successful write.
func writeMiBs(t *testing.T, h *Host, key base.Key, duration time.Duration) (count int, longest time.Duration) {
	value := make([]byte, 1<<20)
	began := time.Now()
	last := began
	var mu sync.Mutex
	var writers sync.WaitGroup
	for range 6 {
		writers.Go(func() {
			for time.Since(began) < duration {
				if _, err := h.Write(context.Background(), &base.Write{Key: key, Value: value}, base.RequestID{}); err != nil {
					t.Errorf("after %v: %v", time.Since(began), err)
					return
				}
				mu.Lock()
				count++
				longest = max(longest, time.Since(last))
				last = time.Now()
				mu.Unlock()
			}
		})
	}
	writers.Wait()
	return count, longest
}

// The leader applies 40 MiB/s, and its followers less. Writes follow the quorum's speed, without errors or long pauses.
func TestWritesSlowDownEvenly(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWritesSlowDownEvenly) {
		return
	}
	c, key := newCluster(t, 3), base.K("p", "s")
	c.logBytes = 1 << 40 // no snapshots: one would wait for a mutex of a sleeping replica, which stops simulated time
	delays := make([]applyDelay, 3)
	for i, n := range c.nodes {
		n.applying = &delays[i]
	}
	c.startAll()
	leader := slices.Index(c.nodes, c.leader(c.hostOf(0).ShardOf(key)))
	first, second := (leader+1)%3, (leader+2)%3
	phase := func(name string, duration time.Duration, least, most int) {
		count, longest := writeMiBs(t, c.hostOf(leader), key, duration)
		t.Logf("%s: %d MiB, longest pause %v", name, count, longest)
		if longest > 2*time.Second || count < least || count > most {
			t.Errorf("%s: want %d to %d MiB, and no pause above 2s", name, least, most)
		}
	}
	delays[leader].set(time.Second / 40)
	delays[first].set(time.Second / 8)
	delays[second].set(time.Second / 8)
	phase("both followers apply 8 MiB/s", 4*time.Second, 32, 60)
	delays[first].set(0)
	phase("only one is slow", time.Second/2, 15, 30)
	c.stop(first)
	phase("the fast one is down", 4*time.Second, 12, 40)
	delays[second].set(4 * time.Second)
	phase("the other one stalls", 3*time.Second, 8, 30)
	delays[second].set(0)
}

// A leader that cannot apply takes a bounded amount of entries, and takes more as soon as it has applied them.
func TestFullLeaderRecoversAtOnce(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestFullLeaderRecoversAtOnce) {
		return
	}
	c, key := newCluster(t, 1), base.K("p", "s")
	var applying testkit.RWLock
	c.nodes[0].applying = &applying
	c.startAll()
	h := c.hostOf(0)
	g := h.raft.groupOf(h.ShardOf(key))
	entry := logentry.AppendEntryHead(nil, h.raft.origin, 0, 0, 1)
	entry, _ = logentry.AppendEntryCommand(entry, nil, &logentry.Command{
		Stamp:  h.raft.stamp(),
		Writes: []base.Write{{Key: key, Value: make([]byte, 1<<20)}},
	})
	applying.Lock()
	var err error
	proposed := 0
	for ; err == nil && proposed < 100; proposed++ {
		_, err = g.proposeHere(entry, time.Minute)
		time.Sleep(time.Millisecond)
	}
	applying.Unlock()
	if !errors.Is(err, dragonboat.ErrSystemBusy) || proposed < 60 || proposed > 70 {
		t.Errorf("after %d MiB: %v", proposed, err)
	}
	time.Sleep(100 * time.Millisecond)
	if _, err := h.Write(testkit.Context(t), &base.Write{Key: key}, base.RequestID{}); err != nil {
		t.Error(err)
	}
}

// Both followers need three election timeouts for one sync. The write takes no longer than that, and there is no election.
func TestSlowSyncsOfFollowersKeepTheLeader(t *testing.T) {
	if testkit.Simulate(t, TestSlowSyncsOfFollowersKeepTheLeader) {
		return
	}
	const slowSync = 3 * electionTicks * raftTick
	c, key := newCluster(t, 3), base.K("p", "s")
	slow := make([]atomic.Bool, 3)
	for i, n := range c.nodes {
		n.fs = testdisk.Faulty(n.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSyncData && slow[i].Swap(false) {
				time.Sleep(slowSync)
			}
			return nil
		}))
	}
	c.startAll()
	shard := c.hostOf(0).ShardOf(key)
	leader := c.leader(shard)
	g := leader.host.raft.groupOf(shard)
	term := g.Term()
	for i, n := range c.nodes {
		slow[i].Store(n != leader)
	}
	began := time.Now()
	_, err := leader.host.Write(testkit.Context(t), &base.Write{Key: key}, base.RequestID{})
	if took := time.Since(began); err != nil || took < slowSync || took > slowSync+raftTick {
		t.Errorf("the write took %v: %v", took, err)
	}
	time.Sleep(2 * time.Second)
	if now, leads := g.LeaderTerm(); !leads || now != term {
		t.Errorf("the leader of term %d was replaced", term)
	}
}

// Entries that are slow because the nodes are busy must not get smaller.
func TestBatchesOverlapOnlyOverDistance(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestBatchesOverlapOnlyOverDistance) {
		return
	}
	const writers, rounds = 16, 20
	c, key := newCluster(t, 1), base.K("p", "s")
	var delay applyDelay
	c.nodes[0].applying = &delay
	c.startAll()
	h := c.hostOf(0)
	delay.set(20 * time.Millisecond)
	defer delay.set(0)
	entries := func(roundTrip time.Duration) uint64 {
		h.SetFarthestPeer(roundTrip)
		group := h.raft.groupOf(h.ShardOf(key)).Replica.Load().Group
		before := group.Index()
		var all sync.WaitGroup
		for i := range writers {
			all.Go(func() {
				for range rounds {
					time.Sleep(time.Duration(i+1) * time.Millisecond)
					if _, err := h.Write(t.Context(), &base.Write{Key: key}, base.RequestID{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		return group.Index() - before
	}
	near := entries(time.Millisecond)
	far := entries(20 * time.Millisecond)
	t.Logf("%d entries with near peers, %d with distant ones", near, far)
	if near > 2*rounds+5 || far <= near {
		t.Error("want two entries per round with near peers, and more with distant ones")
	}
}
