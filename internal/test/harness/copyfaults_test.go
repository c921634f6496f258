package harness

import (
	"context"
	"crypto/rand"
	"flag"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/shard"
)

var (
	copyFaults = flag.Int("copyfaults", 2, "how many times a copy is interrupted, or a node is away, under load")
	awayTime   = flag.Duration("away", 20*time.Second, "how long that node is away")
)

const (
	// bulkBytes are in one shard, whose copy takes bulkTime. It arrives in chunks of 2 MiB.
	bulkBytes, bulkTime = 9 << 20, 4 * time.Second
	// bulkRetention is short, since a copy has the history too: that of an hour would take ten times bulkTime.
	bulkRetention = time.Minute
	// longestSilence is how long no write of a healthy node may succeed while only a minority has trouble.
	longestSilence = 2 * time.Second
)

// copying is a cluster in which one node after the other gets a large copy while something fails.
type copying struct {
	*smallDisks
	victim    int       // the node that gets the copy
	rewritten time.Time // when the bulk was last written beside a watch
}

// TestCopyFaults interrupts the copy for an empty node when nine tenths have arrived, has two nodes join at once, and has one be away.
// The others go on writing all the time, the cluster is whole in the end, and the checkers find nothing.
func TestCopyFaults(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCopyFaults) {
		return
	}
	testkit.NotShort(t)
	c := &copying{smallDisks: newSmallDisks(t, func(cfg *node.Config) {
		cfg.Cluster.Raft.SnapshotEntries, cfg.Cluster.Raft.KeepEntries = 0, 0 // logs are truncated by their size, as users have it
		cfg.Cluster.Raft.SnapshotBytesPerSecond, cfg.Cluster.Raft.LogBytes = int64(bulkBytes/bulkTime.Seconds()), 1<<20
		cfg.History.Retention = bulkRetention
	})}
	c.workload.Think, c.bank.Think = time.Second, time.Second
	c.writeBulk()
	stop := c.load()
	defer stop()
	faults := c.faults()
	c.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for i := 0; i < *copyFaults && !t.Failed(); i++ {
		f := faults[i%len(faults)]
		c.done[f.name]++
		c.victim = c.rng.IntN(3)
		f.before()
		silence := c.silenceDuring(func() { f.do(); c.whole(f.name) })
		if t.Logf("%s, node %d: no write for %v", f.name, c.victim, silence); silence > f.silence {
			t.Errorf("%s: no write has succeeded for %v", f.name, silence)
		}
	}
	c.explain(stop, *copyFaults)
}

// writeBulk writes more than the logs keep.
func (c *copying) writeBulk() {
	for i := range 16 {
		value := make([]byte, bulkBytes/16)
		_, _ = rand.Read(value)
		if _, err := c.Client(c.victim+1).Put(c.ctx, base.Write{Key: base.K("bulk", strconv.Itoa(i)), Value: value}); err != nil {
			c.t.Fatal(err)
		}
	}
}

// copyFault is a fault, the state that it meets, and how long writes may fail.
type copyFault struct {
	name       string
	before, do func()
	silence    time.Duration
}

func (c *copying) faults() []copyFault {
	full := func(i int) {
		for began := time.Now(); time.Since(began) < 5*bulkTime; time.Sleep(100 * time.Millisecond) {
			c.disk(i).Limit(regroupReserve - 1) // again and again, since removed files give no space back
		}
		c.disk(i).Limit(1 << 40)
	}
	return []copyFault{
		{"copy cut", c.copyMost, c.Net.CutAll, 500 * time.Millisecond}, // no election,
		{"receiver killed", c.copyMost, func() { c.Crash(c.rng, 50*c.rng.IntN(3), c.victim); c.Start(c.victim) }, longestSilence},
		{"receiver full", c.copyMost, func() { full(c.victim) }, longestSilence},
		// Two of three nodes take no writes until the copy has arrived, which must not wait for space on its sender. The next
		// leader may have to send another one.
		{"sender full", func() { c.awaitUsualSize(); c.copyMost() }, func() { full(c.leaderOfBulk()) }, 4 * bulkTime},
		{"two join", func() {}, c.twoJoin, longestSilence},
		{"away", c.cutOff, func() { time.Sleep(*awayTime); c.writeBulk(); c.rewritten = time.Now(); c.Net.Heal() }, longestSilence},
	}
}

// cutOff isolates the victim, and returns when other nodes lead.
func (c *copying) cutOff() {
	c.Net.Isolate(c.Address(c.victim))
	eachAdvances(c.t, "writes without a node", c.counters)
}

// awaitUsualSize waits until the history has dropped the bulk. Until then a copy has each value twice, and takes twice bulkTime.
func (c *copying) awaitUsualSize() { time.Sleep(time.Until(c.rewritten.Add(bulkRetention * 5 / 4))) }

// copyMost empties the disk of the victim, and returns when nine tenths of the large copy are there.
func (c *copying) copyMost() {
	c.Crash(c.rng, 0, c.victim)
	c.empty(c.victim)
	for began := time.Now(); testdisk.TreeBytes(c.members[c.victim].disk, raftFiles+"host") < bulkBytes*8/9; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			c.t.Fatal("no copy arrives")
		}
	}
}

// leaderOfBulk returns the node that sends the large copy.
func (c *copying) leaderOfBulk() int {
	shards, err := c.node((c.victim + 1) % 3).Shards(c.ctx)
	if err != nil {
		c.t.Fatal(err)
	}
	leader := shards[shard.Of("bulk", len(shards))].Leader
	return max(0, slices.IndexFunc(c.peers, func(p peer) bool { return p.Node == leader }))
}

// twoJoin has two nodes join at once, and leave again when they have their shares.
func (c *copying) twoJoin() {
	u := &churner{t: c.t, ctx: c.ctx, c: c.Cluster, rng: c.rng, in: map[int]bool{0: true, 1: true, 2: true}, generation: 2 * c.done["two join"]}
	u.add()
	u.add()
	u.settled()
	u.leave(3)
	u.leave(4)
	u.settled()
}

// silenceDuring returns the longest time in which no write succeeds, to any one shard, through the nodes beside the victim.
func (c *copying) silenceDuring(do func()) (longest time.Duration) {
	work, end := context.WithCancel(c.ctx)
	var writers sync.WaitGroup
	var mu sync.Mutex // protects longest
	for i := range c.cfg.Shards {
		key := base.K("probe", "")
		for shard.Of(key.Primary, c.cfg.Shards) != base.ShardID(i) {
			key.Primary += "x"
		}
		writers.Go(func() {
			for n, last := 0, time.Now(); work.Err() == nil; n++ {
				_, err := c.Client((c.victim+1+n%2)%3).Put(work, base.Write{Key: key})
				mu.Lock()
				longest = max(longest, time.Since(last))
				mu.Unlock()
				if err == nil {
					last = time.Now()
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	func() {
		defer writers.Wait()
		defer end()
		do()
	}()
	return longest
}
