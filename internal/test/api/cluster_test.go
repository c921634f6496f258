package api_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// settleTimeout is for a cluster to have its replicas where they should be, in simulated time.
const settleTimeout = 30 * time.Second

// In real time, for the ports.
func TestThreePeers(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ctx, net := testkit.Context(t), cachetest.NewNetwork(t)
	first := net.Open(t.TempDir())
	if _, err := first.Put(ctx, cache.K("a", "1"), []byte("one")); err != nil {
		t.Fatal(err)
	}
	addr := cachetest.AddrOf(t, first)
	nodes := []*cache.Cache{first, net.Open(t.TempDir(), addr), net.Open(t.TempDir(), addr)}
	for i, c := range nodes {
		it, err := c.Get(ctx, cache.K("a", "1"))
		if err != nil || string(it.Value) != "one" {
			t.Errorf("node %d: %q, %v", i, it.Value, err)
		}
	}
	var writers sync.WaitGroup
	for i, c := range nodes {
		writers.Go(func() {
			for n := range 50 {
				if _, err := c.Put(ctx, cache.K(fmt.Sprint("k", n), fmt.Sprint(i)), []byte("v")); err != nil {
					t.Errorf("node %d: %v", i, err)
				}
			}
		})
	}
	writers.Wait()
	for i, c := range nodes {
		n := 0
		for _, err := range c.RangeScan(ctx, cache.PrimaryPrefix("k")) {
			if err != nil {
				t.Fatalf("node %d: %v", i, err)
			}
			n++
		}
		if n != 150 {
			t.Errorf("node %d: %d items", i, n)
		}
	}
	const busyMachine = 3 * time.Minute // an idle one takes five seconds
	testkit.Eventually(t, busyMachine, "three replicas of every shard", func() bool {
		shards, err := first.Admin().Shards(ctx)
		if err != nil {
			return false
		}
		for _, s := range shards {
			if len(s.Replicas) != 3 {
				return false
			}
		}
		return true
	})
}

// A directory of a node by itself becomes the first node of a cluster, and what is
// in it reaches the others.
func TestAloneThenClustered(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestAloneThenClustered) {
		return
	}
	ctx, dir := testkit.Context(t), t.TempDir()
	alone, err := cache.Open(cache.Options{Dir: dir, Shards: 6})
	if err != nil {
		t.Fatal(err)
	}
	versions := map[string]cache.Version{}
	for i := range 100 {
		key := fmt.Sprint("k", i)
		if versions[key], err = alone.Put(ctx, cache.K(key, ""), []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	if err := alone.Close(); err != nil {
		t.Fatal(err)
	}
	net := cachetest.NewNetwork(t)
	first := net.Open(dir)
	addr := cachetest.AddrOf(t, first)
	second, third := net.Open(t.TempDir(), addr), net.Open(t.TempDir(), addr)
	testkit.Eventually(t, settleTimeout, "three replicas of every shard", func() bool {
		nodes, err := third.Admin().Nodes(ctx)
		for _, n := range nodes {
			if n.Shards != 6 {
				return false
			}
		}
		return err == nil && len(nodes) == 3
	})
	for i, c := range []*cache.Cache{first, second, third} {
		for key, version := range versions {
			it, err := c.Get(ctx, cache.K(key, ""))
			if err != nil || string(it.Value) != key || it.Version != version {
				t.Fatalf("node %d: %s: %q version %d, %v; want version %d", i, key, it.Value, it.Version, err, version)
			}
		}
		if v, err := c.Put(ctx, cache.K("k0", ""), []byte("newer")); err != nil || v <= versions["k99"] {
			t.Errorf("node %d: version %d after %d, %v", i, v, versions["k99"], err)
		}
		versions["k0"] = 0
		delete(versions, "k0")
	}
	_ = first.Close()
	if _, err := cache.Open(cache.Options{Dir: dir}); !errors.Is(err, cache.ErrInvalid) {
		t.Errorf("opened a directory of a cluster without one: %v", err)
	}
}

// Nodes with certificates of one CA are a cluster; whoever has none, or one of
// another CA, is not let in.
// Only real connections have certificates, so the test takes real time.
func TestPeersWithCertificates(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ctx, dir := testkit.Context(t), t.TempDir()
	options := func(ca, node string, peers ...string) cache.Options {
		authority, err := security.OpenDevCA(filepath.Join(dir, ca))
		if err != nil {
			authority, err = security.NewDevCA(filepath.Join(dir, ca), "bank")
		}
		if err != nil {
			t.Fatal(err)
		}
		files, err := authority.Issue(node, "127.0.0.1")
		if err != nil {
			t.Fatal(err)
		}
		return cache.Options{
			Dir: filepath.Join(dir, ca+"-"+node), Shards: 4, NodeID: node,
			Cluster:  cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: peers},
			Security: cache.SecurityOptions{TLS: cache.TLSOptions{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile, RequireNodeID: true}},
		}
	}
	open := func(ctx context.Context, o cache.Options) (*cache.Cache, error) {
		c, err := cache.OpenContext(ctx, o)
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
		return c, err
	}
	first, err := open(ctx, options("ours", "one"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Put(ctx, cache.K("k", ""), []byte("v")); err != nil {
		t.Fatal(err)
	}
	addr := cachetest.AddrOf(t, first)
	second, err := open(ctx, options("ours", "two", addr))
	if err != nil {
		t.Fatal(err)
	}
	if it, err := second.Get(ctx, cache.K("k", "")); err != nil || string(it.Value) != "v" {
		t.Errorf("%q, %v", it.Value, err)
	}
	plain := cache.Options{Dir: filepath.Join(dir, "plain"), Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: []string{addr}}}
	for name, o := range map[string]cache.Options{"another CA": options("theirs", "three", addr), "no certificate": plain} {
		short, cancel := context.WithTimeout(ctx, time.Second)
		_, err := open(short, o)
		cancel()
		if !errors.Is(err, cache.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
		t.Logf("%s: %v", name, err)
	}
}

// A backup of a cluster is of all shards, wherever they are, and becomes a node by
// itself, which can found the next cluster.
func TestClusterBackup(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestClusterBackup) {
		return
	}
	ctx, dir := testkit.Context(t), t.TempDir()
	first, second, third := cachetest.NewNetwork(t).Three()
	versions := map[string]cache.Version{}
	for i := range 100 {
		key := fmt.Sprint("k", i)
		v, err := third.Put(ctx, cache.K(key, ""), []byte(key))
		if err != nil {
			t.Fatal(err)
		}
		versions[key] = v
	}
	request := cache.NewRequestID()
	both := []cache.Op{cache.PutOp(cache.K("k1", "both"), []byte("x")), cache.PutOp(cache.K("k2", "both"), []byte("x"))}
	if _, err := second.MultiPut(ctx, both, cache.WithRequestID(request)); err != nil {
		t.Fatal(err)
	}
	backUp := func(c *cache.Cache, dir string) {
		t.Helper()
		for _, err := range c.Admin().Backup(ctx, dir) {
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := cache.VerifyBackup(ctx, dir); err != nil {
			t.Fatal(err)
		}
	}
	backUp(second, filepath.Join(dir, "three"))
	// Before that a shard, or the catalog, may have two copies, which are both needed.
	testkit.Eventually(t, settleTimeout, "three copies of everything", func() bool {
		shards, err := first.Admin().Shards(ctx)
		if err != nil || slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return len(s.Replicas) < 3 || s.State != "serving" }) {
			return false
		}
		plan, err := first.Admin().Rebalance(ctx)
		return err == nil && len(plan.Moves) == 0
	})
	_ = third.Close()
	if _, err := first.Put(ctx, cache.K("late", ""), []byte("late")); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, settleTimeout, "a backup of two nodes", func() bool {
		for _, err := range first.Admin().Backup(ctx, filepath.Join(dir, "two")) {
			if err != nil && !errors.Is(err, cache.ErrUnavailable) {
				t.Fatal(err)
			}
			if err != nil {
				return false
			}
		}
		return true
	})
	for _, of := range []string{"three", "two"} {
		at := filepath.Join(dir, of+"-restored")
		restoredAlone(t, ctx, filepath.Join(dir, of), at, request, of == "two")
		foundAnew(t, ctx, at, versions)
	}
}

// restoredAlone restores a backup and looks at it without peers: whether a request that
// was made before the backup is known, and a key that was written between two of them
// is there.
func restoredAlone(t *testing.T, ctx context.Context, backup, at string, request cache.RequestID, late bool) {
	t.Helper()
	if err := cache.Restore(ctx, backup, cache.Options{Dir: at}); err != nil {
		t.Fatal(err)
	}
	alone, err := cache.Open(cache.Options{Dir: at})
	if err != nil {
		t.Fatal(err)
	}
	if outcome, _, err := alone.Outcome(ctx, request); err != nil || outcome != cache.OutcomeApplied {
		t.Errorf("%s: the request is %v, %v", backup, outcome, err)
	}
	if _, err := alone.Get(ctx, cache.K("late", "")); late != (err == nil) {
		t.Errorf("%s: a later key: %v", backup, err)
	}
	if err := alone.Close(); err != nil {
		t.Fatal(err)
	}
}

// foundAnew founds a cluster with a directory, and checks what a second node has.
func foundAnew(t *testing.T, ctx context.Context, dir string, versions map[string]cache.Version) {
	t.Helper()
	net := cachetest.NewNetwork(t)
	c := net.Open(t.TempDir(), cachetest.AddrOf(t, net.Open(dir)))
	for key, version := range versions {
		it, err := c.Get(ctx, cache.K(key, ""))
		if err != nil || string(it.Value) != key || it.Version != version {
			t.Fatalf("%s: %q version %d, %v; want version %d", key, it.Value, it.Version, err, version)
		}
	}
	if v, err := c.Put(ctx, cache.K("k0", ""), []byte("newer")); err != nil || v <= versions["k0"] {
		t.Errorf("version %d after %d, %v", v, versions["k0"], err)
	}
}
