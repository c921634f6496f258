package api_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A bucket that forbids deletes is cleaned by a lifecycle rule, which also expires the keyring of a node that never restarts.
func TestArchiveSurvivesALifecycleRule(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveSurvivesALifecycleRule) {
		return
	}
	keys := cache.KeyFile(masterKeyFile(t))
	o, store := archiveOptions(t, keys)
	o.Archive.BaseEvery = 70 * time.Minute
	c := cachetest.Open(t, o)
	writeFor(t, c, time.Minute, 20*time.Second)
	expired := store.names("")
	writeFor(t, c, 75*time.Minute, 15*time.Minute)
	for _, name := range expired {
		check(store.Delete(t.Context(), name))
	}
	if l := wantArchived(t, c, store, keys); !l.Encrypted {
		t.Errorf("%+v", l)
	}
}

func TestArchiveIsNotContinuedWithoutAMasterKey(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveIsNotContinuedWithoutAMasterKey) {
		return
	}
	net, store, keys := cachetest.NewNetwork(t), newBucket(), cache.KeyFile(masterKeyFile(t))
	var nodes []*cache.Cache
	for i, k := range []cache.KeyProvider{keys, nil, nil} {
		o := restoreOptions(t, k)
		o.Shards, o.Archive.Store, o.Cluster = 3, store, cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
		if i > 0 {
			o.Cluster.Peers = []string{cachetest.AddrOf(t, nodes[0])}
		}
		nodes = append(nodes, openOn(t, net, o))
		if i == 0 { // or the others could not join
			check(nodes[0].Admin().SetRequirements(t.Context(), cache.Requirements{}))
		}
	}
	time.Sleep(30 * time.Second)
	awaitArchived(t, nodes[0])
	check(nodes[0].Close())
	writeFor(t, nodes[1], 45*time.Second, 5*time.Second)
	for name, data := range store.clone().objects {
		if strings.Contains(string(data), "secret") {
			t.Fatalf("%s is not encrypted", name)
		}
	}
	s := archiveStatus(t, nodes[1])
	if !strings.Contains(s.LastError, "master key") {
		t.Errorf("%+v", s)
	}
	for _, n := range nodes[1:] {
		if cachetest.InfoOf(t, n).ID == s.Node {
			wantArchiveAlerts(t, n, "archive_behind")
		}
	}
}

func openOn(t *testing.T, net *cachetest.Network, o cache.Options) *cache.Cache {
	c := must(net.OpenWith(testkit.Context(t), o))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// The cluster continues the lineage of the standalone node, so one base serves points before and after the growth.
func TestArchiveFollowsAStandaloneNodeIntoACluster(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestArchiveFollowsAStandaloneNodeIntoACluster) {
		return
	}
	ctx, keys := context.Background(), cache.KeyFile(masterKeyFile(t))
	o, store := archiveOptions(t, keys)
	states := map[cache.Version][]cache.Item{}
	work := func(c *cache.Cache) {
		for i := range 8 {
			must(c.Put(ctx, cache.K(fmt.Sprint("session ", i), fmt.Sprint(len(states))), []byte("x"), cache.TTL(time.Hour)))
			_, _, err := c.Add(ctx, cache.K(fmt.Sprint("counter ", i), ""), 1)
			check(err)
		}
		check(c.DeleteRange(ctx, cache.PrimaryPrefix(fmt.Sprint("session ", len(states)))))
		v := awaitArchived(t, c)
		states[v] = everyItem(t, c)
	}
	c := cachetest.Open(t, o)
	awaitArchived(t, c)
	work(c)
	work(c)
	check(c.Close())

	net := cachetest.NewNetwork(t)
	o.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
	nodes := []*cache.Cache{openOn(t, net, o)}
	work(nodes[0])
	o.Cluster.Peers = []string{cachetest.AddrOf(t, nodes[0])}
	for range 2 {
		o.Dir = t.TempDir()
		nodes = append(nodes, openOn(t, net, o))
		work(nodes[len(nodes)-1])
	}
	time.Sleep(30 * time.Second)
	check(nodes[0].Close())
	work(nodes[1])
	if l := wantArchived(t, nodes[1], store, keys); l.Bases != 1 || len(l.Gaps) > 0 {
		t.Errorf("%+v", l)
	}
	for v, want := range states {
		into := restoreOptions(t, keys)
		into.Shards = 3
		wantRestored(t, store, into, cache.ArchiveRestoreOptions{ToVersion: v}, want)
	}
}
