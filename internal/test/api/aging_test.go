package api_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// standaloneAndCluster runs a test on a standalone node and on three nodes. dir is the data directory of c.
func standaloneAndCluster(t *testing.T, test func(t *testing.T, c *cache.Cache, dir string)) {
	t.Run("standalone", testkit.Bubble(func(t *testing.T) {
		dir := t.TempDir()
		test(t, cachetest.Open(t, cache.Options{Dir: dir}), dir)
	}))
	t.Run("cluster", testkit.Bubble(func(t *testing.T) {
		network, dir := cachetest.NewNetwork(t), t.TempDir()
		first := network.Open(dir)
		network.Open(t.TempDir(), cachetest.AddrOf(t, first))
		network.Open(t.TempDir(), cachetest.AddrOf(t, first))
		time.Sleep(30 * time.Second) // until the replicas are in place
		test(t, first, dir)
	}))
}

func applyInBatches(t *testing.T, c *cache.Cache, n int, op func(i int) cache.Op) {
	t.Helper()
	ops := make([]cache.Op, n)
	for i := range ops {
		ops[i] = op(i)
	}
	for batch := range slices.Chunk(ops, 50) {
		if _, err := c.MultiPut(t.Context(), batch); err != nil {
			t.Fatal(err)
		}
	}
}

func TestExpiredValuesLeaveTheDisk(t *testing.T) {
	testkit.CITier(t)
	standaloneAndCluster(t, func(t *testing.T, c *cache.Cache, dir string) {
		const values, size = 1000, 16 << 10
		noise := rand.NewChaCha8([32]byte{})
		applyInBatches(t, c, values, func(i int) cache.Op {
			value := make([]byte, size)
			_, _ = noise.Read(value)
			return cache.PutOp(cache.K(fmt.Sprint("report/", i), ""), value, cache.TTL(30*time.Second))
		})
		for _, err := range c.Admin().Compact(t.Context()) { // into the last level, where the engine would leave them
			if err != nil {
				t.Fatal(err)
			}
		}
		before := tableFileBytes(t, dir)
		time.Sleep(3 * time.Minute)
		if after := tableFileBytes(t, dir); before < values*size || after > before/10 {
			t.Errorf("the data files had %d KiB, and have %d KiB after all values expired", before>>10, after>>10)
		}
	})
}

func tableFileBytes(t *testing.T, dir string) (total int64) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(dir, "data"), func(name string, entry fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(name) == ".sst" {
			if info, gone := entry.Info(); gone == nil {
				total += info.Size()
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return total
}

func TestDeleteRangeLeavesOtherKeysInTheReadCache(t *testing.T) {
	testkit.CITier(t)
	roomy := func(o *cache.Options) { o.Storage.ReadCacheBytes = 32 << 20 }
	for name, nodes := range map[string]int{"standalone": 1, "cluster": 3} {
		t.Run(name, testkit.Bubble(func(t *testing.T) {
			c := cachetest.NewNetwork(t).Cluster(nodes, roomy)[0]
			const profiles = 1500
			profile := func(i int) cache.Key { return cache.K(fmt.Sprint("profile/", i), "") }
			applyInBatches(t, c, profiles, func(i int) cache.Op { return cache.PutOp(profile(i), nil) })
			applyInBatches(t, c, 400, func(i int) cache.Op { return cache.PutOp(cache.K("inbox", fmt.Sprint(i)), nil) })
			var all []cache.Key
			for i := range profiles {
				all = append(all, profile(i))
			}
			cached := settleReadCache(t, c, all)
			for _, r := range []cache.Range{cache.Primary("inbox"), cache.PrimaryPrefix("nothing/")} {
				if err := c.DeleteRange(t.Context(), r); err != nil {
					t.Fatal(err)
				}
				if hits := readCacheHits(t, c, cached); hits < len(cached) {
					t.Errorf("after deleting %v, %d of %d other keys are cached", r, hits, len(cached))
				}
			}
		}))
	}
}

// readCacheHits reads keys, and returns how many of them came from the read cache.
func readCacheHits(t *testing.T, c *cache.Cache, keys []cache.Key) int {
	t.Helper()
	hitsSoFar := func() int64 {
		stats, err := c.Admin().Stats(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return stats.Storage.ReadCacheHits
	}
	synctest.Wait() // a write in progress makes readers of other keys in its stripe bypass the cache
	before := hitsSoFar()
	for _, key := range keys {
		if _, err := c.Get(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	return int(hitsSoFar() - before)
}

// settleReadCache reads keys until all of them are cached at once, and returns them. The cache has a random hash seed, with which a
// bucket may get more keys than it has slots. Such keys evict each other, so they are left out.
func settleReadCache(t *testing.T, c *cache.Cache, keys []cache.Key) []cache.Key {
	t.Helper()
	const maxLeftOut = 10
	readCacheHits(t, c, keys)
	readCacheHits(t, c, keys) // buckets can also overflow while the index grows
	cached := slices.Clone(keys)
	for readCacheHits(t, c, cached) < len(cached) {
		cached = slices.DeleteFunc(cached, func(key cache.Key) bool { return readCacheHits(t, c, []cache.Key{key}) == 0 })
		if len(cached) < len(keys)-maxLeftOut {
			t.Fatalf("only %d of %d keys are cached after they were read", len(cached), len(keys))
		}
	}
	return cached
}
