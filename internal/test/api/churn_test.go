package api_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Peers without replicas come and go while the members are restarted, backed up and archived. No write is applied twice, no backup
// fails, a watch misses nothing, and nothing grows. These tests count the goroutines and the heap of the process, so they do not run
// in parallel with others.

// More peers than a Raft group remembers.
func TestChurnOf300Peers(t *testing.T) {
	testkit.CITier(t)
	synctest.Test(t, func(t *testing.T) { newChurn(t).run(300) })
}

func TestChurnOf5000Peers(t *testing.T) {
	testkit.RowOnly(t)
	synctest.Test(t, func(t *testing.T) { newChurn(t).run(5000) })
}

// churnLanes is how many peers run at a time.
const churnLanes = 8

// churn is the cluster and what its peers have done.
type churn struct {
	t       *testing.T
	net     *cachetest.Network
	bucket  *bucket
	options []cache.Options
	members []atomic.Pointer[cache.Cache]
	steady  *cache.Cache // a peer that stays
	started atomic.Int64

	mu                    sync.Mutex // protects the fields below
	acknowledged, unknown map[string]int
}

func newChurn(t *testing.T) *churn {
	c := &churn{t: t, net: cachetest.NewNetwork(t), bucket: newBucket(), acknowledged: map[string]int{}, unknown: map[string]int{}}
	first := c.net.Cluster(3, func(o *cache.Options) {
		o.Archive = cache.ArchiveOptions{Store: c.bucket, BaseEvery: 5 * time.Minute}
		c.options = append(c.options, *o)
	})
	c.members = make([]atomic.Pointer[cache.Cache], len(first))
	for i, member := range first {
		c.members[i].Store(member)
	}
	t.Cleanup(func() {
		for i := range c.members {
			noError(t, c.members[i].Load().Close())
		}
	})
	c.steady = c.net.WithoutReplicas(first[0], cache.Options{NodeID: "steady"})
	return c
}

func (c *churn) run(peers int) {
	ctx, stop := context.WithCancel(c.t.Context())
	var background sync.WaitGroup
	var watched atomic.Int64
	background.Go(func() { c.watch(ctx, &watched) })
	time.Sleep(5 * time.Second) // for the watch to begin
	background.Go(func() { c.backUpAndRestart(ctx) })
	c.runPeers(peers * 2 / 5)
	before := c.measure()
	c.runPeers(peers * 3 / 5)
	after := c.measure()
	total := c.checkCounters()
	testkit.Eventually(c.t, time.Minute, "the watch to see every write once", func() bool { return watched.Load() == total })
	stop()
	background.Wait()
	c.t.Logf("%d peers have made %d writes; %+v, then %+v", peers, total, before, after)
	if after.goroutines > before.goroutines+50 || after.catalogBytes > before.catalogBytes+200 || after.heapBytes > before.heapBytes+maxHeapGrowth {
		c.t.Errorf("the cluster has grown from %+v to %+v", before, after)
	}
	wantArchived(c.t, c.members[0].Load(), c.bucket, nil)
}

// maxHeapGrowth allows for the archive and the caches, which are in this process too.
const maxHeapGrowth = 24 << 20

// footprint is what must not grow with the number of peers that have gone.
type footprint struct {
	goroutines   int
	heapBytes    uint64
	catalogBytes int64
}

// measure waits until the cluster has forgotten all peers that have gone.
func (c *churn) measure() (f footprint) {
	testkit.Eventually(c.t, 5*time.Minute, "the peers to be forgotten", func() bool {
		nodes, err := c.steady.Admin().Nodes(c.t.Context())
		return err == nil && len(nodes) == len(c.members)+1
	})
	time.Sleep(5 * time.Minute) // for idle connections
	f.goroutines, f.heapBytes = math.MaxInt, math.MaxUint64
	for range 10 { // the least, as a backup or a restart may be running
		time.Sleep(7 * time.Second)
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		f.goroutines, f.heapBytes = min(f.goroutines, runtime.NumGoroutine()), min(f.heapBytes, stats.HeapAlloc)
	}
	for _, path := range must(filepath.Glob(filepath.Join(c.options[0].Dir, "*", "CATALOG"))) {
		f.catalogBytes = must(os.Stat(path)).Size()
	}
	if f.catalogBytes == 0 {
		c.t.Error("the saved catalog was not found")
	}
	return f
}

func (c *churn) runPeers(count int) {
	last := c.started.Load() + int64(count)
	var lanes sync.WaitGroup
	for range churnLanes {
		lanes.Go(func() {
			for n := c.started.Add(1); n <= last && !c.t.Failed(); n = c.started.Add(1) {
				c.runPeer(n)
			}
			c.started.Add(-1)
		})
	}
	lanes.Wait()
}

// runPeer opens a peer, watches and writes through it, and closes or kills it.
func (c *churn) runPeer(n int64) {
	addr := fmt.Sprint("127.0.0.1:", 1000+n)
	opts := cache.Options{Cluster: cache.ClusterOptions{Addr: addr, Insecure: true, NoReplicas: true, Peers: c.options[0].Cluster.Peers}}
	peer, err := c.net.OpenWith(c.t.Context(), opts)
	if err != nil {
		c.t.Errorf("peer %d: %v", n, err)
		return
	}
	var watching sync.WaitGroup
	watching.Go(func() { _ = drain(peer.Watch(context.Background(), cache.PrimaryPrefix("counter/"))) })
	endpoint := c.net.Memory.Node(addr)
	if n%4 == 0 {
		time.AfterFunc(time.Duration(n%7)*200*time.Microsecond, endpoint.Cut) // during its writes
	}
	for i := range int64(3) {
		c.add(peer, fmt.Sprint("counter/", (n+i)%20), n%4 == 0)
	}
	time.Sleep(2 * time.Second)
	if err := errors.Join(peer.Close(), endpoint.Close()); err != nil {
		c.t.Errorf("peer %d: %v", n, err)
	}
	watching.Wait()
}

// add adds 1 without a request ID, so that only the deduplication of log entries keeps a retry from counting twice.
func (c *churn) add(peer *cache.Cache, counter string, killed bool) {
	timeout := time.Minute
	if killed {
		timeout = time.Second
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, _, err := peer.Add(ctx, cache.K(counter, ""), 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.acknowledged[counter]++
	case !killed:
		c.t.Errorf("a write has failed: %v", err)
	case errors.Is(err, cache.ErrIndeterminate):
		c.unknown[counter]++
	}
}

// checkCounters returns their sum.
func (c *churn) checkCounters() (total int64) {
	for counter, least := range c.acknowledged {
		got := numberIn(must(c.steady.Get(c.t.Context(), cache.K(counter, ""))))
		if got < least || got > least+c.unknown[counter] {
			c.t.Errorf("%s is %d after %d acknowledged writes and %d of unknown outcome", counter, got, least, c.unknown[counter])
		}
		total += int64(got)
	}
	return total
}

// watch checks that each counter rises by 1 with each event.
func (c *churn) watch(ctx context.Context, events *atomic.Int64) {
	last := map[cache.Key]int{}
	for e, err := range c.steady.Watch(ctx, cache.PrimaryPrefix("counter/"), cache.Snapshot()) {
		switch {
		case err != nil && ctx.Err() == nil:
			c.t.Errorf("the watch has failed: %v", err)
		case err != nil || e.Kind == cache.EventCurrent:
		case numberIn(e.Item) != last[e.Item.Key]+1:
			c.t.Errorf("%v goes from %d to %s", e.Item.Key, last[e.Item.Key], e.Item.Value)
		default:
			last[e.Item.Key]++
			events.Add(1)
		}
	}
}

// backUpAndRestart takes a backup on a member and one on a peer, and restarts a member, again and again.
func (c *churn) backUpAndRestart(ctx context.Context) {
	dir := c.t.TempDir()
	for turn := 0; backoff.Sleep(ctx, 15*time.Second); turn++ {
		i := turn % len(c.members)
		for _, node := range []*cache.Cache{c.members[i].Load(), c.steady} {
			backup := filepath.Join(dir, "backup")
			if err := errors.Join(drain(node.Admin().Backup(context.Background(), backup)), os.RemoveAll(backup)); err != nil {
				c.t.Errorf("a backup has failed: %v", err)
			}
		}
		if turn%4 == 0 {
			check(c.members[i].Load().Close())
			c.members[i].Store(must(c.net.OpenWith(context.Background(), c.options[i])))
			check(c.members[i].Load().Ready(context.Background()))
		}
	}
}
