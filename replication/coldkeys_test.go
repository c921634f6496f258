package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestColdConditionsDelayNobody stops all reads from the disks while the leader of a shard needs
// one for a condition. Other writes of the shard go on.
func TestColdConditionsDelayNobody(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestColdConditionsDelayNobody) {
		return
	}
	ctx := testkit.Context(t)
	c := newCluster(t, 3)
	disk := &testdisk.StalledReads{Dir: "/data"}
	for _, n := range c.nodes {
		n.fs = testdisk.Faulty(n.fs, disk)
	}
	c.startAll()
	value := testkit.Bytes(testkit.Rand(t), 64<<10) // for each a block of its own
	put := func(host *Host, key string, cond base.Cond) error {
		_, err := host.Write(ctx, &base.Write{Key: base.K("a", key), Value: value, Cond: cond}, base.RequestID{})
		return err
	}
	for i := range 10 {
		if err := put(c.hostOf(0), fmt.Sprint(i), base.Cond{}); err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range c.nodes {
		if err := c.hostOf(i).log.WaitCurrent(ctx, c.hostOf(i).AllShards); err != nil {
			t.Fatal(err)
		}
		if err := n.store.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	c.stopAll() // then no cache has what was written
	c.startAll()
	leader := c.leader(c.hostOf(0).ShardOf(base.K("a", ""))).host
	if err := leader.log.WaitCurrent(ctx, leader.AllShards); err != nil {
		t.Fatal(err)
	}
	disk.Stall()
	done := make(chan error, 1)
	go func() { done <- put(leader, "5", base.Cond{Kind: base.CondVersion}) }()
	testkit.Eventually(t, time.Minute, "a read", func() bool { return disk.Waiting() > 0 })
	for i := range 3 {
		if err := put(leader, fmt.Sprint("other", i), base.Cond{}); err != nil {
			t.Error(err)
		}
	}
	disk.Resume()
	if err := <-done; err == nil {
		t.Error("the key was there")
	}
}
