// Package cachetest opens caches and clusters for tests of the public API.
package cachetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// Open returns a cache in memory that is closed with the test.
func Open(t testing.TB, opts cache.Options) *cache.Cache {
	t.Helper()
	opts.InMemory = opts.Dir == ""
	if test, ok := t.(*testing.T); ok && wantsPeer(opts) {
		return openBehindPeer(test, opts)
	}
	if opts.InMemory && opts.Shards == 0 { // the default of one shard would leave out the merging of scans and watches
		opts.Shards = cache.DefaultShards
	}
	c, err := cache.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return c
}

// Network connects the nodes of a test: in memory in simulated time, else by loopback.
type Network struct {
	t      *testing.T
	Memory *faultnet.Net // nil in real time
	opened int
}

// NewNetwork returns a network that is closed with the test.
func NewNetwork(t *testing.T) *Network {
	n := &Network{t: t}
	if testkit.Simulated() {
		n.Memory = faultnet.New(testkit.Rand(t).Uint64())
		n.Memory.SetLatency(200 * time.Microsecond)
		t.Cleanup(n.Memory.Close)
	}
	return n
}

// Open opens a node of a cluster.
func (n *Network) Open(dir string, peers ...string) *cache.Cache {
	n.t.Helper()
	opts := cache.Options{
		Dir: dir, Shards: 6,
		Storage: cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20},
		Cluster: cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: peers},
	}
	return n.mustOpen(testkit.Context(n.t), opts)
}

// mustOpen opens a node that is closed with the test.
func (n *Network) mustOpen(ctx context.Context, opts cache.Options) *cache.Cache {
	n.t.Helper()
	c, err := n.OpenWith(ctx, opts)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			n.t.Errorf("close: %v", err)
		}
	})
	return c
}

// OpenWith is cache.OpenContext on this network. Nodes that have fixed ports may be opened concurrently.
func (n *Network) OpenWith(ctx context.Context, opts cache.Options) (*cache.Cache, error) {
	addr := opts.Cluster.Addr
	if n.Memory == nil || addr == "" {
		return cache.OpenContext(ctx, opts)
	}
	if addr == "127.0.0.1:0" {
		n.opened++
		addr = fmt.Sprint("127.0.0.1:", n.opened)
	}
	endpoint := n.Memory.Node(addr)
	return cache.OpenContext(node.WithNetwork(ctx, endpoint, endpoint.Addr()), opts)
}

// Three opens the nodes of a new cluster.
func (n *Network) Three() (first, second, third *cache.Cache) {
	n.t.Helper()
	first = n.Open(n.t.TempDir())
	addr := AddrOf(n.t, first)
	return first, n.Open(n.t.TempDir(), addr), n.Open(n.t.TempDir(), addr)
}

// AddrOf returns where a node listens.
func AddrOf(t *testing.T, c *cache.Cache) string { return InfoOf(t, c).Addr }

// InfoOf returns what a node says of itself.
func InfoOf(t *testing.T, c *cache.Cache) cache.NodeInfo {
	t.Helper()
	nodes, err := c.Admin().Nodes(testkit.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		if n.Self {
			return n
		}
	}
	t.Fatal("the node does not know itself")
	return cache.NodeInfo{}
}

// Cluster opens a standalone node, or so many nodes that bootstrap a cluster together, in simulated time. It returns
// once their leaders have settled. tune may change the options of each node.
func (n *Network) Cluster(nodes int, tune ...func(*cache.Options)) []*cache.Cache {
	n.t.Helper()
	peers := make([]string, nodes)
	for i := range peers {
		n.opened++
		peers[i] = fmt.Sprint("127.0.0.1:", n.opened)
	}
	ctx, all := testkit.Context(n.t), make([]*cache.Cache, nodes)
	var opening errgroup.Group
	for i := range all {
		opts := cache.Options{
			Dir: n.t.TempDir(), NodeID: fmt.Sprint("n", i), Shards: 12,
			Storage: cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 4 << 20, ReadCacheBytes: 1 << 20},
		}
		if nodes > 1 {
			opts.Cluster = cache.ClusterOptions{Addr: peers[i], Peers: peers, Expect: nodes, Insecure: true}
		}
		for _, change := range tune {
			change(&opts)
		}
		opening.Go(func() (err error) {
			if all[i], err = n.OpenWith(ctx, opts); err != nil {
				return err
			}
			return all[i].Ready(ctx)
		})
	}
	err := opening.Wait()
	n.t.Cleanup(func() {
		var closing errgroup.Group
		for _, c := range all {
			if c != nil {
				closing.Go(c.Close)
			}
		}
		if err := closing.Wait(); err != nil {
			n.t.Errorf("close: %v", err)
		}
	})
	if err != nil {
		n.t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
	return all
}

// RoundTrips returns the median number of round trips between nodes that a call takes, in simulated time.
func (n *Network) RoundTrips(call func()) int {
	const roundTrip = 20 * time.Millisecond
	setDistances := func(d time.Duration) {
		for a := 1; a <= n.opened; a++ {
			for b := 1; b < a; b++ {
				n.Memory.SetRoundTrip(fmt.Sprint("127.0.0.1:", a), fmt.Sprint("127.0.0.1:", b), d)
			}
		}
	}
	setDistances(roundTrip)
	defer setDistances(0)
	counts := make([]int, 15)
	for i := range counts {
		time.Sleep(10 * roundTrip) // for the call before to release its locks
		began := time.Now()
		call()
		counts[i] = int(time.Since(began).Round(roundTrip) / roundTrip)
	}
	slices.Sort(counts)
	return counts[len(counts)/2]
}
