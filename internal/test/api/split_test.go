package api_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func shardCount(t *testing.T, c *cache.Cache) int { return len(must(c.Admin().Shards(t.Context()))) }

func asCluster(opts cache.Options) cache.Options {
	opts.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
	return opts
}

func TestWhichNodesStartWithOneShard(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWhichNodesStartWithOneShard) {
		return
	}
	for name, c := range map[string]struct {
		opts         cache.Options
		first, grown int
	}{
		"default":      {cache.Options{}, 1, cache.DefaultShards},
		"explicit one": {cache.Options{Shards: 1}, 1, 1},
		"explicit":     {cache.Options{Shards: 4}, 4, 4},
		"held format":  {cache.Options{HoldFormat: true}, cache.DefaultShards, cache.DefaultShards},
		"archive":      {cache.Options{Archive: cache.ArchiveOptions{Store: must(cache.DirStore(t.TempDir()))}}, cache.DefaultShards, cache.DefaultShards},
	} {
		c.opts.Dir = t.TempDir()
		alone := must(cache.Open(c.opts))
		first := shardCount(t, alone)
		check(alone.Close())
		grown := must(cachetest.NewNetwork(t).OpenWith(t.Context(), asCluster(cache.Options{Dir: c.opts.Dir})))
		if got := shardCount(t, grown); first != c.first || got != c.grown {
			t.Errorf("%s: %d shards, and %d as a cluster; want %d and %d", name, first, got, c.first, c.grown)
		}
		check(grown.Close())
	}
}

// A node that is split keeps its watches, guards and expiry times on every shard. So does a restored backup of it, and its archive.
func TestSplitKeepsWhatShardsKnow(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSplitKeepsWhatShardsKnow) {
		return
	}
	const rows = 200
	ctx, opts, network := t.Context(), cache.Options{Dir: t.TempDir()}, cachetest.NewNetwork(t)
	check(must(cache.Open(opts)).Close())
	opts.Archive.Store = must(cache.DirStore(t.TempDir()))
	c := must(cache.Open(opts))
	table := must(cache.NewIndexedTable(c, cache.Schema[string]{Name: "rows", PrimaryPrefix: "row/", Codec: cache.JSON[string](),
		Indexes: []cache.Index[string]{cache.UniqueIndex[string]{Name: "value", Values: func(s string) []string { return []string{s} }}}}))
	var cursor string
	for e, err := range c.Watch(ctx, cache.PrimaryPrefix("row/")) {
		check(err)
		cursor = e.Cursor()
		break
	}
	row := func(i int) cache.Key { return cache.K(fmt.Sprint("row/", i), "") }
	for i := range rows {
		must(table.Put(ctx, row(i), fmt.Sprint(i)))
		must(c.Put(ctx, cache.K(fmt.Sprint("brief/", i), ""), nil, cache.TTL(10*time.Minute)))
	}
	backup := filepath.Join(t.TempDir(), "backup")
	for _, err := range c.Admin().Backup(ctx, backup) {
		check(err)
	}
	time.Sleep(time.Minute) // for the archive
	check(c.Close())

	c = must(network.OpenWith(ctx, asCluster(opts)))
	seen := 0
	for e, err := range c.Watch(ctx, cache.PrimaryPrefix("row/"), cache.From(cursor)) {
		check(err)
		if e.Kind == cache.EventPut && e.Item.Key != row(seen) {
			t.Fatalf("event %d is for %v", seen, e.Item.Key)
		}
		if e.Kind == cache.EventPut {
			seen++
		}
		if seen == rows {
			break
		}
	}
	id := cache.NewRequestID()
	for i := range rows {
		wantError(t, "a raw write", second(c.Put(ctx, row(i), nil)), cache.ErrSchemaMismatch)
		must(c.Put(ctx, cache.K(fmt.Sprint("later/", i), ""), nil, cache.WithRequestID(id.Derive(fmt.Sprint(i)))))
	}
	time.Sleep(20 * time.Minute)
	if left := must(c.Count(ctx, cache.All())); left != 2*rows || shardCount(t, c) != cache.DefaultShards {
		t.Errorf("%d keys on %d shards", left, shardCount(t, c))
	}
	check(c.Close())

	fromArchive, fromBackup := cache.Options{Dir: t.TempDir()}, cache.Options{Dir: t.TempDir()}
	must(cache.RestoreArchive(ctx, opts.Archive.Store, fromArchive, cache.ArchiveRestoreOptions{}))
	check(cache.Restore(ctx, backup, fromBackup))
	for restored, want := range map[string]int64{fromArchive.Dir: 2 * rows, fromBackup.Dir: rows} {
		c := must(network.OpenWith(ctx, asCluster(cache.Options{Dir: restored})))
		if got := must(c.Count(ctx, cache.All())); got != want || shardCount(t, c) != cache.DefaultShards {
			t.Errorf("restored: %d keys on %d shards, want %d keys", got, shardCount(t, c), want)
		}
		check(c.Close())
	}
}

func TestOneDefaultShardHasTheRequestLimitOfAll(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOneDefaultShardHasTheRequestLimitOfAll) {
		return
	}
	c, first := cachetest.Open(t, cache.Options{Dir: t.TempDir(), Requests: cache.RequestOptions{MaxPerShard: 2}}), cache.NewRequestID()
	write := func(id cache.RequestID) cache.Outcome {
		must(c.Put(t.Context(), cache.K("k", ""), nil, cache.WithRequestID(id)))
		time.Sleep(2 * time.Minute)
		outcome, _, err := c.Outcome(t.Context(), first)
		check(err)
		return outcome
	}
	write(first)
	for i := 2; i <= 2*cache.DefaultShards+1; i++ {
		if remembered := write(cache.NewRequestID()) == cache.OutcomeApplied; remembered != (i <= 2*cache.DefaultShards) {
			t.Fatalf("after %d IDs, the first is remembered: %t", i, remembered)
		}
	}
}
