package api_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// archivingCluster is an encrypted cluster with an archive. Each node has its own master key and its own connection to the bucket.
type archivingCluster struct {
	t      *testing.T
	net    *cachetest.Network
	bucket *bucket
	nodes  []*cache.Cache
	stores []*faultyBucket
	keys   []cache.KeyProvider
}

func openArchivingCluster(t *testing.T) *archivingCluster {
	c := &archivingCluster{t: t, net: cachetest.NewNetwork(t), bucket: newBucket()}
	c.grow(3)
	fillAccounts(t, testkit.Context(t), c.nodes[0])
	awaitArchived(t, c.nodes[0])
	return c
}

func (c *archivingCluster) grow(to int) {
	for len(c.nodes) < to {
		keys, store := cache.KeyFile(masterKeyFile(c.t)), newFaultyBucket(c.t, c.bucket)
		o := restoreOptions(c.t, keys)
		o.Shards, o.Cluster = 6, cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
		o.Archive = cache.ArchiveOptions{Store: store, BaseEvery: time.Minute}
		if len(c.nodes) > 0 {
			o.Cluster.Peers = []string{cachetest.AddrOf(c.t, c.nodes[0])}
		}
		node := must(c.net.OpenWith(testkit.Context(c.t), o))
		c.t.Cleanup(func() { _ = node.Close() })
		c.nodes, c.stores, c.keys = append(c.nodes, node), append(c.stores, store), append(c.keys, keys)
	}
	testkit.Eventually(c.t, 5*time.Minute, "balanced replicas", func() bool {
		info, err := c.nodes[0].Admin().Nodes(testkit.Context(c.t))
		shards, failed := c.nodes[0].Admin().Shards(testkit.Context(c.t))
		return err == nil && failed == nil && len(info) == to && !slices.ContainsFunc(info, func(n cache.NodeInfo) bool { return n.Shards == 0 }) &&
			!slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return s.Missing > 0 || s.State != "serving" })
	})
}

// archiver returns the index of the archiving node.
func (c *archivingCluster) archiver() int {
	id := archiveStatus(c.t, c.nodes[0]).Node
	return slices.IndexFunc(c.nodes, func(n *cache.Cache) bool { return cachetest.InfoOf(c.t, n).ID == id })
}

// pay runs transfers on a node until stop is called. They may fail during faults.
func (c *archivingCluster) pay(node *cache.Cache) (stop func()) {
	ctx, cancel := context.WithCancel(testkit.Context(c.t))
	var work sync.WaitGroup
	work.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(200 * time.Millisecond)
			_ = transfer(testkit.Context(c.t), node, accountKey(n%regroupAccounts), accountKey((5*n+1)%regroupAccounts))
		}
	})
	stop = func() { cancel(); work.Wait() }
	c.t.Cleanup(stop)
	return stop
}

func TestArchiveFailsOverDuringAnUpload(t *testing.T) {
	testkit.CITier(t)
	for _, object := range []string{"/log/", "/parts/"} {
		t.Run(strings.Trim(object, "/"), testkit.Bubble(func(t *testing.T) {
			c := openArchivingCluster(t)
			time.Sleep(35 * time.Second) // all nodes are in the keyring
			old := c.archiver()
			other := (old + 1) % 3
			stop := c.pay(c.nodes[other])
			var stuck atomic.Bool
			late := make(chan struct{})
			c.stores[old].inject(func(_ context.Context, op, name string, do func() error) error {
				if op == "put" && strings.Contains(name, object) && !stuck.Swap(true) {
					<-late // the request is still in the network when its node is gone
				}
				return do()
			})
			testkit.Eventually(t, 2*time.Minute, "an upload", stuck.Load)
			oldID := cachetest.InfoOf(t, c.nodes[old]).ID
			c.net.Memory.Isolate(cachetest.AddrOf(t, c.nodes[old]))
			time.Sleep(20 * time.Second)
			close(late)
			if s := archiveStatus(t, c.nodes[other]); s.Node == "" || s.Node == oldID || s.Lag > 10*time.Second {
				t.Errorf("after the failover: %+v", s)
			}
			c.net.Memory.Heal()
			time.Sleep(40 * time.Second)
			stop()
			if l := wantArchived(t, c.nodes[other], c.bucket, c.keys[old]); len(l.Intervals) != 1 || len(l.Gaps) > 0 || l.Bases < 2 {
				t.Errorf("%+v", l)
			}
			must(cache.VerifyArchive(t.Context(), c.bucket, cache.ArchiveVerifyOptions{Keys: c.keys[other]}))
			for _, n := range c.nodes {
				wantArchiveAlerts(t, n)
			}
		}))
	}
}

func TestArchiveStaysReadableWithTheKeyOfANodeThatIsDown(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveStaysReadableWithTheKeyOfANodeThatIsDown) {
		return
	}
	c := openArchivingCluster(t)
	time.Sleep(35 * time.Second) // all nodes are in the keyring
	down := c.archiver()
	if err := c.nodes[down].Close(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(70 * time.Second) // a takeover and another base
	for _, keys := range c.keys {
		wantArchived(t, c.nodes[(down+1)%3], c.bucket, keys)
		must(cache.VerifyArchive(t.Context(), c.bucket, cache.ArchiveVerifyOptions{Keys: keys}))
	}
}

func TestArchiveFollowsGrowthFromThreeToSixNodes(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveFollowsGrowthFromThreeToSixNodes) {
		return
	}
	c := openArchivingCluster(t)
	early, items := awaitArchived(t, c.nodes[0]), everyItem(t, c.nodes[0])
	stop := c.pay(c.nodes[1])
	c.grow(6)
	time.Sleep(35 * time.Second)
	stop()
	if l := wantArchived(t, c.nodes[5], c.bucket, c.keys[5]); len(l.Intervals) != 1 || len(l.Gaps) > 0 {
		t.Errorf("%+v", l)
	}
	// The master key of a new node also opens what was archived before it joined.
	wantRestored(t, c.bucket, restoreOptions(t, c.keys[4]), cache.ArchiveRestoreOptions{ToVersion: early}, items)

	before := len(c.bucket.names("/log/"))
	time.Sleep(2 * time.Minute)
	if n := len(c.bucket.names("/log/")) - before; n > 4 { // two of them belong to the bases
		t.Errorf("%d segments in two idle minutes", n)
	}
	for _, n := range c.nodes {
		wantArchiveAlerts(t, n)
	}
}

func TestArchiveAlertsIfTheLeaderHasNone(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveAlertsIfTheLeaderHasNone) {
		return
	}
	net := cachetest.NewNetwork(t)
	leader := net.Open(t.TempDir())
	o, _ := archiveOptions(t, nil)
	o.Shards, o.Cluster = 6, cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: []string{cachetest.AddrOf(t, leader)}}
	follower := must(net.OpenWith(testkit.Context(t), o))
	defer follower.Close()
	time.Sleep(70 * time.Second)
	wantArchiveAlerts(t, follower, "archive_behind")
	if s := archiveStatus(t, leader); !s.Enabled || s.Node != "" {
		t.Errorf("%+v", s)
	}
}
