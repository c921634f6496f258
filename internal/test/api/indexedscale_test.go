package api_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

var indexRows = flag.Int("indexrows", 1_000_000, "how many rows the tests of large indexes have")

// largeTableOptions keeps the caches small, so that the heap shows what a job holds.
func largeTableOptions(t *testing.T) cache.Options {
	return cache.Options{Dir: t.TempDir(), Storage: cache.StorageOptions{ReadCacheBytes: 8 << 20}}
}

func fillPeople(t *testing.T, c *cache.Cache) {
	plain := cache.NewTable(c, cache.JSON[person]())
	for first := 0; first < *indexRows; first += 1000 {
		var ops []cache.Op
		for n := first; n < min(first+1000, *indexRows); n++ {
			ops = append(ops, plain.PutOp(personKey(n), somePerson(n)))
		}
		must(c.MultiPut(t.Context(), ops))
	}
}

func liveHeap() int64 { return int64(liveHeapBytes()) }

// jobMeter logs the CPU time for each fifth of the rows, and requires that the heap does not grow with them.
func jobMeter(t *testing.T, job string, maxGrowth int64) cache.IndexOption {
	heap, cpu, began, logged := liveHeap(), testkit.CPUTime(), time.Now(), int64(0)
	return cache.OnIndexProgress(func(p cache.IndexProgress) {
		keys := p.Rows + p.Entries
		if keys-logged < int64(*indexRows/5) {
			return
		}
		growth := liveHeap() - heap
		t.Logf("%s: %+v after %v, %v of CPU per key, heap %+d MiB", job, p, time.Since(began).Round(time.Second),
			(testkit.CPUTime()-cpu)/time.Duration(keys-logged), growth>>20)
		if growth > maxGrowth {
			t.Errorf("%s: the heap has grown by %d bytes", job, growth)
		}
		cpu = testkit.CPUTime()
		logged = keys
	})
}

// wantLargeIndexes compares the ordered index with a scan, samples the unique one, and requires that a repair finds nothing.
func wantLargeIndexes(t *testing.T, c *cache.Cache, maxGrowth int64) {
	ctx, people := t.Context(), peopleIn(c, byEmail, byAge)
	versions := func(sum *[2]uint64, e cache.Entry[person], err error) {
		check(err)
		sum[0]++
		sum[1] += uint64(e.Version) * uint64(e.Value.Age+1)
	}
	var scanned, found [2]uint64
	for row, err := range people.RangeScan(ctx, cache.All()) {
		versions(&scanned, row, err)
		if scanned[0]%100 == 0 && must(people.Lookup(ctx, byEmail, row.Value.Email)).Key != row.Key {
			t.Errorf("a lookup of row %v finds another", row.Key)
		}
	}
	for m, err := range people.Find(ctx, byAge, cache.Primary("Oslo")) {
		versions(&found, m.Entry, err)
	}
	if found != scanned || found[0] != uint64(*indexRows) {
		t.Errorf("the index has the rows and checksum %d, and a scan %d", found, scanned)
	}
	report := must(people.Repair(ctx, cache.Pace(1), jobMeter(t, "repair", maxGrowth)))
	if want := (cache.IndexProgress{Rows: int64(*indexRows), Entries: 2 * int64(*indexRows)}); report.IndexProgress != want {
		t.Errorf("a repair reports %+v", report)
	}
}

// Time is real, because the test measures it.
func TestLargeIndexOnOneNode(t *testing.T) {
	testkit.RowOnly(t)
	const maxGrowth = 256 << 20 // without cgo, the memtables and the block cache are on the heap
	opts := largeTableOptions(t)
	opts.Storage.MemTableBytes = 32 << 20
	opts.Storage.BlockCacheBytes = 128 << 20
	c := cachetest.Open(t, opts)
	fillPeople(t, c)
	people := peopleIn(c, byEmail, byAge)
	check(people.Build(t.Context(), cache.Pace(1), jobMeter(t, "build", maxGrowth)))
	wantLargeIndexes(t, c, maxGrowth)
	began := time.Now()
	check(drain(c.RangeScan(t.Context(), cache.All(), cache.Limit(1))))
	t.Logf("the first key of all took %v", time.Since(began))
	check(people.DropAll(t.Context()))
	wantKeysUnder(t, c, cache.TablePrefix, 0)
}

// The node that builds stops halfway, and another one resumes, while writers change rows. Time is real, as above.
func TestLargeIndexOnThreeNodes(t *testing.T) {
	testkit.RowOnly(t)
	const maxGrowth = 768 << 20 // for three nodes
	var nodes []*cache.Cache
	for i := range 3 {
		opts := largeTableOptions(t)
		opts.Storage.MemTableBytes = 16 << 20
		opts.Storage.BlockCacheBytes = 64 << 20
		opts.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Insecure: true}
		if i > 0 {
			opts.Cluster.Peers = []string{cachetest.AddrOf(t, nodes[0])}
		}
		nodes = append(nodes, cachetest.Open(t, opts))
	}
	testkit.Eventually(t, time.Minute, "three voters", func() bool {
		verdict, err := nodes[0].Admin().CanStop(t.Context(), cachetest.InfoOf(t, nodes[0]).ID)
		return err == nil && verdict.OK
	})
	fillPeople(t, nodes[0])
	stopWriters := startPeopleWriters(t, nodes[1])
	err := peopleIn(nodes[0], byEmail, byAge).Build(t.Context(), cache.Pace(1), cache.OnIndexProgress(func(p cache.IndexProgress) {
		if p.Rows > int64(*indexRows/2) {
			check(nodes[0].Close())
		}
	}))
	wantError(t, "the first build", err, cache.ErrClosed)
	var first cache.IndexProgress
	began := time.Now()
	check(peopleIn(nodes[2], byEmail, byAge).Build(t.Context(), cache.Pace(1), firstProgress(&first)))
	t.Logf("resumed at %+v, and finished in %v, beside %d writes", first, time.Since(began), stopWriters())
	if first.Rows < int64(*indexRows/2-5000) {
		t.Error("the second build has not resumed")
	}
	wantLargeIndexes(t, nodes[1], maxGrowth)
}

// startPeopleWriters changes the indexed fields of random rows. stop returns the number of writes.
func startPeopleWriters(t *testing.T, c *cache.Cache) (stop func() int64) {
	ctx, cancel := context.WithCancel(t.Context())
	people, seeds := peopleIn(c, byEmail, byAge), testkit.Rand(t)
	var writes atomic.Int64
	var writers errgroup.Group
	write := func(rng *rand.Rand) error {
		_, err := people.Update(t.Context(), personKey(rng.IntN(*indexRows)), func(e *cache.Entry[person]) error {
			e.Value.Email = fmt.Sprint("changed", writes.Add(1))
			e.Value.Age = rng.IntN(100)
			return nil
		})
		return err
	}
	for range 24 {
		rng := testkit.Fork(seeds)
		writers.Go(func() error {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				if err := write(rng); err != nil && !cache.Retryable(err) && !errors.Is(err, cache.ErrIndeterminate) {
					return err
				}
			}
			return nil
		})
	}
	return func() int64 {
		cancel()
		check(writers.Wait())
		return writes.Load()
	}
}
