package replication

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// slowApply makes each batch of entries take its time, as a slow disk does.
type slowApply time.Duration

func (s slowApply) Lock() { time.Sleep(time.Duration(s)) }
func (slowApply) Unlock() {}

// A replica that applies entries without a pause tells its members. A wait for the mutex of the replica would stop simulated time.
func TestMembersOfABusyReplica(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestMembersOfABusyReplica) {
		return
	}
	c, key := newCluster(t, 3), base.K("p", "s")
	for _, n := range c.nodes {
		n.applying = slowApply(50 * time.Millisecond)
	}
	c.startAll()
	group := c.hostOf(0).raft.groupIDOf(c.hostOf(0).ShardOf(key))
	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range 30 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.hostOf(i%3).Write(ctx, &base.Write{Key: key}, base.RequestID{}) // only the load matters
				time.Sleep(time.Duration(1+i) * time.Millisecond)
			}
		})
	}
	time.Sleep(time.Second)
	for i := range c.nodes {
		g := c.hostOf(i).raft.group(group)
		confirmed := g.ReadIndex(g.Replica.Load())
		if voters, err := g.log.engine.AppliedVoters(ctx, group); confirmed != nil || err != nil || len(voters) != 3 {
			t.Errorf("node %d: %v, %v, %v", i, confirmed, voters, err)
		}
	}
}
