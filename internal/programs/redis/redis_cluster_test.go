package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startFullCluster runs in real time, because redis-server does. Eviction tracks database 1 and
// removes keys from database 2.
func startFullCluster(t *testing.T, archive cache.ObjectStore) (servers []*testServer) {
	var peers []string
	for range 3 {
		c := cachetest.Open(t, cache.Options{
			Dir: t.TempDir(), Shards: 6,
			Storage:  cache.StorageOptions{MemTableBytes: 8 << 20},
			Cluster:  cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true, Peers: peers},
			Archive:  cache.ArchiveOptions{Store: archive, Interval: 100 * time.Millisecond},
			Eviction: []cache.EvictionRule{{Prefix: DatabasePrefix(1), MaxBytes: 1 << 30}, {Prefix: DatabasePrefix(2), MaxBytes: 20_000}},
		})
		peers = append(peers, cachetest.AddrOf(t, c))
		servers = append(servers, serve(t, c, Options{AllowFlush: true}))
	}
	testkit.Eventually(t, testTimeout, "all servers", func() bool {
		return !slices.ContainsFunc(servers, func(s *testServer) bool { return !s.sharesState() || s.isolated.Load() })
	})
	return servers
}

// comparedDatabases have prefixes that start alike.
func comparedDatabases() []string { return []string{"0", "1", "10"} }

func randomClusterCommand(r *rand.Rand) string {
	db := comparedDatabases()[r.IntN(3)]
	switch r.IntN(30) {
	case 0, 1:
		return "SELECT " + db
	case 2, 3:
		return fmt.Sprintf("PUBLISH c%d %d", r.IntN(2), r.Int())
	case 4:
		return `EVAL "redis.call('select',ARGV[1]); return redis.call('publish','c0',redis.call('append',KEYS[1],1))" 1 s1 ` + db
	}
	return randomCommand(r)
}

// contents returns all keys of the compared databases with their values and expiry times.
func contents(t *testing.T, pool ...*client) (lines []string) {
	for _, db := range comparedDatabases() {
		for _, c := range pool {
			c.run("SELECT " + db + " => +OK")
		}
		for _, key := range scanAround(t, "SCAN %s COUNT 2", pool...) {
			read := "GET"
			if key[0] == 'h' {
				read = "HGETALL"
			}
			lines = append(lines, fmt.Sprintln(db, key, unordered(pool[0].call(read, key)), pool[0].call("EXPIRETIME", key)))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

func TestClusterAgainstRedis(t *testing.T) {
	testkit.CITier(t)
	r, redis := testkit.Rand(t), startRedis(t)
	archive, err := cache.DirStore(t.TempDir())
	must(t, err)
	servers := startFullCluster(t, archive)
	var history []string
	var pairs []*clientPair
	var pool []*client
	var listeners []*client
	for _, s := range servers {
		pairs = append(pairs, &clientPair{ours: s.dial(), redis: dial(t, redis.RemoteAddr().String()), history: &history})
		pool = append(pool, s.dial())
		listeners = append(listeners, dial(t, redis.RemoteAddr().String()), s.dial())
	}
	for _, c := range listeners {
		c.run(`PSUBSCRIBE * => ["psubscribe" "*" 1]`)
	}
	testkit.Eventually(t, testTimeout, "the subscribers of all servers", func() bool {
		return !slices.ContainsFunc(servers, func(s *testServer) bool {
			run := txn{s: s.Server, ctx: t.Context()}
			return run.receivers("any") != len(servers)
		})
	})
	for turn := 0; len(history) < 3000; turn++ {
		pair := pairs[r.IntN(len(pairs))]
		if turn%20 == 0 && !pair.inMulti {
			pair.compare(t, "FLUSHDB")
		}
		pair.compare(t, randomBatch(r, randomClusterCommand)...)
		if turn%50 == 0 {
			pool[0].run("SELECT 2 => +OK")
			pool[0].call(append([]string{"MSET"}, numbered(50, "k%d "+strings.Repeat("v", 1000))...)...)
			redis.check("contents", fmt.Sprint(contents(t, pool...)), fmt.Sprint(contents(t, redis)))
		}
	}
	for _, c := range []*client{redis, pool[0]} {
		c.run("SELECT 0 => +OK\nSET end 1 => +OK\nPUBLISH end end => 3")
	}
	for want := ""; !strings.Contains(want, "end") && !t.Failed(); {
		want = listeners[0].read()
		for _, c := range listeners[1:] {
			c.expect(want)
		}
	}
	pool[0].run("SELECT 2 => +OK")
	testkit.Eventually(t, testTimeout, "eviction", func() bool { return len(words(pool[0].do("KEYS *"))) <= 20 })
	redis.check("restored contents", fmt.Sprint(contents(t, restoreWith(t, archive, "end"))), fmt.Sprint(contents(t, redis)))
}

// restoreWith connects to a restore of the archive, as soon as that has the given key.
func restoreWith(t *testing.T, archive cache.ObjectStore, key string) (c *client) {
	testkit.Eventually(t, testTimeout, "a restore with the last key", func() bool {
		time.Sleep(300 * time.Millisecond) // each attempt is expensive
		opts := cache.Options{Dir: t.TempDir(), Storage: cache.StorageOptions{MemTableBytes: 2 << 20}}
		if _, err := cache.RestoreArchive(t.Context(), archive, opts, cache.ArchiveRestoreOptions{}); err != nil {
			t.Log(err)
			return false
		}
		c = serve(t, cachetest.Open(t, opts), Options{}).dial()
		return c.call("EXISTS", key) == "1"
	})
	return c
}
