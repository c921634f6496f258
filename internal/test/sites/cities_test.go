package sites

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

const cityShards = 6

// cities is a simulated cluster. The first letter of a node's name is its zone. Zones a and b are 2 ms apart, and 30 ms from c.
type cities struct {
	t      *testing.T
	net    *cachetest.Network
	dir    string
	factor int
	names  []string
	nodes  []*cache.Cache // in the order of names
}

func newCities(t *testing.T, factor int, names ...string) *cities {
	c := &cities{t: t, net: cachetest.NewNetwork(t), dir: t.TempDir(), factor: factor, names: names, nodes: make([]*cache.Cache, len(names))}
	c.net.Memory.Route()
	c.net.Memory.SetLatency(50 * time.Microsecond)
	for _, from := range names {
		for _, to := range names {
			if from[0] < to[0] {
				c.net.Memory.SetRoundTrip(c.addr(from), c.addr(to), map[byte]time.Duration{'b': 2 * time.Millisecond, 'c': 30 * time.Millisecond}[to[0]])
			}
		}
	}
	t.Cleanup(func() { c.each("", c.stop) })
	c.each("", c.start)
	return c
}

func (c *cities) addr(name string) string {
	return fmt.Sprint("127.0.0.1:", 1+slices.Index(c.names, name))
}

func (c *cities) node(name string) *cache.Cache { return c.nodes[slices.Index(c.names, name)] }

// each calls do concurrently for the nodes whose names have a prefix.
func (c *cities) each(prefix string, do func(name string)) {
	var all sync.WaitGroup
	for _, name := range c.names {
		if strings.HasPrefix(name, prefix) {
			all.Go(func() { do(name) })
		}
	}
	all.Wait()
}

func (c *cities) start(name string) {
	opts := cache.Options{
		Dir: c.dir + "/" + name, NodeID: name, Shards: cityShards,
		Storage: cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20},
		Cluster: cache.ClusterOptions{Addr: c.addr(name), Insecure: true, Zone: name[:1], Expect: len(c.names), ReplicationFactor: c.factor},
	}
	for _, peer := range c.names {
		opts.Cluster.Peers = append(opts.Cluster.Peers, c.addr(peer))
	}
	node, err := c.net.OpenWith(c.t.Context(), opts)
	if err != nil {
		c.t.Errorf("open %s: %v", name, err)
	}
	c.nodes[slices.Index(c.names, name)] = node
}

func (c *cities) stop(name string) {
	if node := c.node(name); node != nil {
		if err := node.Close(); err != nil {
			c.t.Errorf("close %s: %v", name, err)
		}
	}
}

// unplug makes a machine vanish without a word.
func (c *cities) unplug(name string) { c.net.Memory.Node(c.addr(name)).Cut() }

func (c *cities) prefer(zones ...string) {
	c.t.Helper()
	must(c.t, c.nodes[0].Admin().SetLeaderZones(c.t.Context(), zones))
}

// ledFrom reports whether the first node of a zone finds all shards led from there.
func (c *cities) ledFrom(zone string) bool {
	shards, err := c.node(zone + "1").Admin().Shards(c.t.Context())
	return err == nil && !slices.ContainsFunc(shards, func(s cache.ShardInfo) bool { return !strings.HasPrefix(s.Leader, zone) })
}

// awaitLeaders fails unless all shards are led from a zone within 15 s of a change.
func (c *cities) awaitLeaders(zone, what string, change func()) {
	c.t.Helper()
	const limit = 15 * time.Second
	began := time.Now()
	change()
	for time.Since(began) <= limit {
		took := time.Since(began) // live nodes report at once, but the call waits for dead ones
		if c.ledFrom(zone) {
			c.t.Logf("%s: led from %s after %v", what, zone, took)
			return
		}
		time.Sleep(250 * time.Millisecond)
	}
	shards, err := c.node(zone + "1").Admin().Shards(c.t.Context())
	c.t.Fatalf("%s: not led from %s after %v: %+v, %v", what, zone, limit, shards, err)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
