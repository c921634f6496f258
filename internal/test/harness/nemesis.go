package harness

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// Nemesis does bad things to a cluster, one after the other, until its context
// ends, and leaves it whole.
type Nemesis struct {
	Cluster *Cluster
	Rand    *rand.Rand
	// Longest bounds how long a fault lasts, and the time between two. Both are drawn so that
	// milliseconds are as frequent as minutes.
	Longest time.Duration
	// Jump bounds how far ahead and back clocks jump; 0 = 2 s.
	Jump time.Duration
	done map[string]int
	hits atomic.Int64 // faults so far, for readers on other goroutines
}

// AtLeast returns a function that reports whether there were so many faults.
func (n *Nemesis) AtLeast(faults int) func() bool {
	return func() bool { return n.hits.Load() >= int64(faults) }
}

// fault is something bad; it lasts until the function that it returns is called.
type fault struct {
	name string
	hit  func() (heal func())
}

func (n *Nemesis) faults() []fault {
	c, jump := n.Cluster, int64(cmp.Or(n.Jump, 2*time.Second))
	some := func() int { return n.Rand.IntN(c.Nodes()) }
	heal := c.Net.Heal
	restart := func(nodes ...int) func() {
		return func() {
			for _, i := range nodes {
				c.Start(i)
			}
		}
	}
	return append(n.slowDiskFaults(), []fault{
		{"isolate a node", func() func() { c.Net.Isolate(c.Address(some())); return heal }},
		{"one way", func() func() { a := some(); c.Net.OneWay(c.Address(a), c.Address((a+1)%c.Nodes())); return heal }},
		{"halves", func() func() { c.Net.Partition(n.half()); return heal }},
		{"cut connections", func() func() { c.Net.CutAll(); return func() {} }},
		{"bad frames", func() func() {
			c.Net.SetFaults(badFrames())
			return func() { c.Net.SetFaults(faultnet.Faults{}) }
		}},
		{"limp", func() func() {
			at := c.Address(some())
			c.Net.SetLimp(at, faultnet.SomeLimp(n.Rand))
			return func() { c.Net.SetLimp(at, faultnet.Limp{}) }
		}},
		{"disk hangs", func() func() {
			hang := &c.members[some()].hang
			hang.Begin(testdisk.SomeHang(n.Rand), n.Rand)
			time.Sleep(min(n.Longest, 10*time.Second)) // after which the node withdraws
			return hang.End
		}},
		{"restart a node", func() func() { i := some(); c.Stop(i); return restart(i) }},
		{"crash a node", func() func() { i := some(); c.Crash(n.Rand, 50*n.Rand.IntN(3), i); return restart(i) }},
		{"crash all nodes", func() func() {
			all := make([]int, c.Nodes())
			for i := range all {
				all[i] = i
			}
			c.Crash(n.Rand, 50*n.Rand.IntN(3), all...)
			return restart(all...)
		}},
		{"clock jump", func() func() {
			c.Jump(some(), time.Duration(n.Rand.Int64N(2*jump)-jump))
			return func() {}
		}},
	}...)
}

// The range of sync times with which a cluster has to keep serving.
const shortestSlowSync, longestSlowSync = 200 * time.Millisecond, 2 * time.Second

func someSlowSync(rng *rand.Rand) time.Duration {
	return shortestSlowSync + time.Duration(rng.Int64N(int64(longestSlowSync-shortestSlowSync)))
}

// slowDiskFaults slow down the syncs of any nodes, and may then take a node away. They need the runtime of -anyhang.
func (n *Nemesis) slowDiskFaults() []fault {
	if !testkit.Simulated() || !testdisk.DisksMayBlock() {
		return nil
	}
	c := n.Cluster
	slowThen := func(hit func(node int)) func() func() {
		return func() func() {
			took, victim := someSlowSync(n.Rand), n.Rand.IntN(c.Nodes())
			for _, i := range n.Rand.Perm(c.Nodes())[:1+n.Rand.IntN(c.Nodes())] {
				c.SlowSyncs(i, took)
			}
			time.Sleep(min(n.Longest, 4*took))
			hit(victim)
			return func() {
				for i := range c.Nodes() {
					c.SlowSyncs(i, 0)
				}
				c.Net.Heal()
				c.Start(victim)
			}
		}
	}
	return []fault{
		{"slow disks", slowThen(func(int) {})},
		{"slow disks and a crash", slowThen(func(i int) { c.Crash(n.Rand, 50*n.Rand.IntN(3), i) })},
		{"slow disks and a silent node", slowThen(func(i int) { c.Net.Isolate(c.Address(i)) })},
	}
}

// badFrames is what a bad network does.
func badFrames() faultnet.Faults {
	return faultnet.Faults{Drop: 0.05, Delay: 0.05, Duplicate: 0.05, Reorder: 0.05, Cut: 0.001, MaxDelay: 30 * time.Millisecond}
}

// sendLongEntry logs a write that is refused, and so long that messages of raft take two connections for some seconds.
func (n *Nemesis) sendLongEntry(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, upTo(n.Rand, 100*time.Millisecond))
	defer cancel()
	value := make([]byte, 70<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	_, _ = n.Cluster.Client(n.Rand.IntN(n.Cluster.Nodes())).Put(ctx, base.Write{
		Key: base.K(fmt.Sprint("long-", n.Rand.Int()), ""), Value: value, Cond: base.Cond{Kind: base.CondVersion, Version: 1},
	})
}

// half returns a random half of the nodes.
func (n *Nemesis) half() []string {
	var group []string
	for _, i := range n.Rand.Perm(n.Cluster.Nodes())[:(n.Cluster.Nodes()+1)/2] {
		group = append(group, n.Cluster.Address(i))
	}
	return group
}

// Run hits the cluster until the context ends.
func (n *Nemesis) Run(ctx context.Context) {
	n.done = make(map[string]int)
	faults := n.faults()
	if n.Rand.IntN(2) == 0 {
		n.Cluster.Net.Route()
	}
	if n.Rand.IntN(2) == 0 { // not always, as its log entries could hide faults of idle groups
		defer n.Cluster.keepComparing(ctx, testkit.Fork(n.Rand))()
	}
	for ctx.Err() == nil {
		if n.Rand.IntN(3) == 0 {
			n.sendLongEntry(ctx)
		}
		f := faults[n.Rand.IntN(len(faults))]
		n.done[f.name]++
		n.hits.Add(1)
		heal := f.hit()
		n.sleep(ctx)
		heal()
		n.sleep(ctx)
	}
	n.Cluster.Net.SetFaults(faultnet.Faults{})
	n.Cluster.Net.Heal()
	for i := range n.Cluster.Nodes() {
		n.Cluster.Jump(i, 0)
		n.Cluster.Start(i)
	}
}

func (n *Nemesis) sleep(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(upTo(n.Rand, n.Longest)):
	}
}

// upTo draws a time between a millisecond and the longest, of which each order of magnitude is
// as frequent as the next.
func upTo(rng *rand.Rand, longest time.Duration) time.Duration {
	return time.Duration(float64(time.Millisecond) * math.Pow(float64(longest)/float64(time.Millisecond), rng.Float64()))
}

// Total returns how many faults there were.
func (n *Nemesis) Total() (total int) {
	for _, count := range n.done {
		total += count
	}
	return total
}

// String lists the faults.
func (n *Nemesis) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(n.done)) {
		parts = append(parts, fmt.Sprintf("%s: %d", name, n.done[name]))
	}
	return strings.Join(parts, ", ")
}
