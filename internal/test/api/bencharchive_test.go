package api_test

import (
	"context"
	"fmt"
	"path"
	"runtime"
	runtimemetrics "runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const archiveWriters = 256

// versionTime is when a version was acknowledged, or uploaded.
type versionTime struct {
	version cache.Version
	at      time.Time
}

// measuredStore records when each segment arrives, and optionally the live heap during uploads.
type measuredStore struct {
	cache.ObjectStore
	sampleHeap bool

	mu       sync.Mutex
	segments []versionTime
	heap     uint64
}

// liveHeapBytes returns what a collection has found alive. HeapAlloc would add the garbage that other goroutines have made since.
func liveHeapBytes() uint64 {
	sample := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	runtime.GC()
	runtimemetrics.Read(sample)
	return sample[0].Value.Uint64()
}

func (s *measuredStore) Put(ctx context.Context, name string, data []byte) error {
	err := s.ObjectStore.Put(ctx, name, data)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sampleHeap {
		s.heap = max(s.heap, liveHeapBytes())
		runtime.KeepAlive(data)
	}
	if err == nil && strings.Contains(name, "/log/") {
		s.segments = append(s.segments, versionTime{cache.Version(must(strconv.ParseUint(path.Base(name)[:16], 10, 64))), time.Now()})
	}
	return err
}

// openEncryptedNodes opens a standalone node or a cluster. store may be nil.
func openEncryptedNodes(b *testing.B, n int, store cache.ObjectStore) (nodes []*cache.Cache) {
	key := path.Join(b.TempDir(), "master.key")
	check(cache.NewKeyFile(key))
	var peers []string
	for i := range n {
		o := cache.Options{Dir: b.TempDir(), Archive: cache.ArchiveOptions{Store: store}}
		o.Security.Encryption.Keys = cache.KeyFile(key)
		if n > 1 {
			o.Cluster = cache.ClusterOptions{Addr: "127.0.0.1:0", Peers: peers, Insecure: true}
		}
		nodes = append(nodes, must(cache.Open(o)))
		b.Cleanup(func() { _ = nodes[i].Close() })
		if i == 0 {
			peers = []string{must(nodes[0].Admin().Nodes(b.Context()))[0].Addr}
		}
	}
	awaitCopies(b, nodes[0])
	return nodes
}

// putFor puts random values of 256 bytes at a rate per second, or as fast as possible if that is 0.
func putFor(b *testing.B, nodes []*cache.Cache, d time.Duration, rate float64) []versionTime {
	random, began := testkit.Bytes(testkit.NewRand(1), 16<<20), time.Now()
	var next atomic.Int64
	var writers sync.WaitGroup
	commits := make([][]versionTime, archiveWriters)
	for w := range commits {
		writers.Go(func() {
			for time.Since(began) < d {
				i := int(next.Add(1))
				if rate > 0 {
					time.Sleep(time.Until(began.Add(time.Duration(float64(i) / rate * float64(time.Second)))))
				}
				value := random[i*valueBytes%len(random):][:valueBytes]
				v := must(nodes[w%len(nodes)].Put(b.Context(), cache.K("account"+strconv.Itoa(i*7919%100_000), ""), value))
				commits[w] = append(commits[w], versionTime{v, time.Now()})
			}
		})
	}
	writers.Wait()
	return slices.Concat(commits...)
}

func awaitUpload(b *testing.B, c *cache.Cache) {
	v := must(c.Put(b.Context(), cache.K("marker", ""), nil))
	testkit.Eventually(b, 2*time.Minute, "the archive", func() bool {
		s := must(c.Admin().ArchiveStatus(b.Context()))
		return s.Version >= v && !s.LastBase.IsZero()
	})
}

// BenchmarkArchiveWrites compares encrypted nodes with and without an archive in a directory. Run it with -benchtime 1x.
// The two sides take turns at peak load. throughput and cpu are ratios to the side without an archive. p99-delay-s is the time from
// a commit to the end of its upload, at half of the peak load without an archive.
func BenchmarkArchiveWrites(b *testing.B) {
	const turns, turn = 3, 2 * time.Second
	for _, n := range []int{1, 3} {
		b.Run(fmt.Sprintf("%dnodes", n), func(b *testing.B) {
			store := &measuredStore{ObjectStore: must(cache.DirStore(b.TempDir()))}
			sides := [][]*cache.Cache{openEncryptedNodes(b, n, nil), openEncryptedNodes(b, n, store)}
			var puts, cpu [2]float64
			for i := range 2 * turns {
				before := testkit.CPUTime()
				puts[i%2] += float64(len(putFor(b, sides[i%2], turn, 0)))
				awaitUpload(b, sides[1][0])
				cpu[i%2] += (testkit.CPUTime() - before).Seconds()
			}
			peak := puts[0] / (turns * turn).Seconds()
			commits := putFor(b, sides[1], 5*time.Second, peak/2)
			awaitUpload(b, sides[1][0])
			store.mu.Lock()
			defer store.mu.Unlock()
			delays := make([]time.Duration, len(commits))
			for i, c := range commits {
				delays[i] = store.segments[slices.IndexFunc(store.segments, func(s versionTime) bool { return s.version >= c.version })].at.Sub(c.at)
			}
			slices.Sort(delays)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(peak, "plain-puts/s")
			b.ReportMetric(puts[1]/puts[0], "throughput")
			b.ReportMetric(cpu[1]/puts[1]/(cpu[0]/puts[0]), "cpu")
			b.ReportMetric(delays[len(delays)*99/100].Seconds(), "p99-delay-s")
		})
	}
}

// BenchmarkArchiveMemory reports the extra live heap of a node that uploads a base and a backlog of 128 MiB each at the same time.
func BenchmarkArchiveMemory(b *testing.B) {
	key, dir := path.Join(b.TempDir(), "master.key"), must(cache.DirStore(b.TempDir()))
	check(cache.NewKeyFile(key))
	o := restoreOptions(b, cache.KeyFile(key))
	o.Storage.MemTableBytes = 16 << 20
	run := func(store cache.ObjectStore, work func(*cache.Cache)) {
		o.Archive.Store = store
		c := must(cache.Open(o))
		work(c)
		check(c.Close())
	}
	run(dir, func(c *cache.Cache) { awaitUpload(b, c) })
	for object := range dir.List(b.Context(), "") {
		if strings.Contains(object.Name, "/bases/") {
			check(dir.Delete(b.Context(), object.Name))
		}
	}
	run(nil, func(c *cache.Cache) {
		random := testkit.Bytes(testkit.NewRand(1), 16<<20)
		for batch := range 128 {
			var ops []cache.Op
			for i := batch * 1000; i < (batch+1)*1000; i++ {
				ops = append(ops, cache.PutOp(cache.K(strconv.Itoa(i), ""), random[i*1024%len(random):][:1024]))
			}
			must(c.MultiPut(b.Context(), ops))
		}
	})
	var without uint64
	run(nil, func(*cache.Cache) { without = liveHeapBytes() })
	store := &measuredStore{ObjectStore: dir, sampleHeap: true}
	run(store, func(c *cache.Cache) { awaitUpload(b, c) })
	b.ReportMetric(0, "ns/op")
	b.ReportMetric((float64(store.heap)-float64(without))/1e6, "extra-MB")
}
