package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/inflight"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// TestDiskOfTheLeaderStandsStill: the raft of the old leader cannot learn that another node leads. Writes that are made
// there are decided by the new leader, while the disk still stands.
func TestDiskOfTheLeaderStandsStill(t *testing.T) {
	if testkit.Simulate(t, TestDiskOfTheLeaderStandsStill) {
		return
	}
	c, ctx, key := newCluster(t, 3), testkit.Context(t), base.K("p", "s")
	stands := make([]chan chan struct{}, 3) // by node: has what the next operations wait for, if the disk stands
	for i, n := range c.nodes {
		stands[i] = make(chan chan struct{}, 1)
		n.fs = testdisk.Faulty(n.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
				select {
				case goesOn := <-stands[i]:
					stands[i] <- goesOn
					<-goesOn
				default:
				}
			}
			return nil
		}))
	}
	c.startAll()
	shard := c.hostOf(0).ShardOf(key)
	old := slices.Index(c.nodes, c.leader(shard))
	host := c.hostOf(old)
	if _, err := host.Write(ctx, &base.Write{Key: key, Value: []byte("0")}, base.RequestID{}); err != nil {
		t.Fatal(err)
	}
	goesOn := make(chan struct{})
	stands[old] <- goesOn
	defer func() {
		<-stands[old]
		close(goesOn)
		c.waitCurrent(old)
		if it, err := host.Get(ctx, shard, key, base.ReadOptions{}); err != nil || string(it.Value) != "3" {
			t.Errorf("once the disk goes on its node reads %q: %v", it.Value, err)
		}
	}()
	for _, value := range []string{"1", "2", "3"} {
		w := &base.Write{Key: key, Value: []byte(value), Cond: base.Cond{Kind: base.CondPresent}}
		if _, err := host.Write(ctx, w, base.RequestID{}); err != nil {
			t.Fatalf("write %s while the disk of the old leader stands still: %v", value, err)
		}
		if it, err := host.Get(ctx, shard, key, base.ReadOptions{}); err != nil || string(it.Value) != value {
			t.Fatalf("%q is read after %s was written: %v", it.Value, value, err)
		}
	}
	testkit.Eventually(t, time.Minute, "another leader", func() bool {
		return slices.ContainsFunc(c.nodes, func(n *clusterNode) bool { return n.host != host && n.host.Leads(shard) })
	})
}

// TestOfferWithoutAnAnswer: the new leader decides an entry that the old one has offered, and its answer comes too late. Whatever ends the
// batch afterwards must not say that it was not applied: a coordinator would abort a committed transaction.
func TestOfferWithoutAnAnswer(t *testing.T) {
	if testkit.Simulate(t, TestOfferWithoutAnAnswer) {
		return
	}
	c := newCluster(t, 3)
	c.startAll()
	host := c.leader(0).host
	g := host.raft.groupOf(0)
	testkit.Eventually(t, time.Minute, "other voters", func() bool { return len(host.raft.engine.OtherVoters(g.ID)) == 2 })
	b := proposalBatch{entry: logentry.AppendVoid(nil, 1, 1, 1)}
	if _, done := g.proposeElsewhere(&b, 0); done || inflight.IsNotApplied(b.failure(base.ErrOverloaded)) {
		t.Errorf("decided: %v; %v", done, b.failure(base.ErrOverloaded))
	}
}
