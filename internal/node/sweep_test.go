package node

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// TestSweepingCostsInProportion lets n keys and remembered requests run out together, and ten
// times as many: the sweeper must not step over what it has removed before again and again.
func TestSweepingCostsInProportion(t *testing.T) {
	if testkit.Simulate(t, TestSweepingCostsInProportion) {
		return
	}
	few, many := sweepSteps(t, 1_000), sweepSteps(t, 10_000)
	t.Logf("%d entries were stepped over for 1,000 keys, %d for 10,000", few, many)
	if many > 15*few {
		t.Errorf("ten times as many keys take %d times as many steps", many/few)
	}
}

// requestAging is how long a node remembers a request whatever its clock says: up to two minutes, and a sweep.
const requestAging = 2*time.Minute + time.Second

// sweepSteps returns how many entries the sweeper steps over until n keys and n requests
// are gone, and while nothing is left to do.
func sweepSteps(t *testing.T, n int) int64 {
	t.Helper()
	clock := testkit.NewClock(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	cfg := testConfig(vfs.NewMem(), storage.Relaxed)
	cfg.Clock, cfg.Shards = clock.Now, 1
	cfg.Storage.MemTableBytes = 64 << 20 // no flush takes what was deleted away
	cfg.Requests = RequestConfig{Retention: time.Minute, MaxPerShard: n + 1}
	node := openTest(t, cfg)
	space := node.store.Space(0)
	for i := range n {
		w := base.Write{Key: base.K("session", fmt.Sprint(i)), TTL: time.Minute}
		if _, err := node.Write(testkit.Context(t), w, base.RequestID{1, byte(i), byte(i >> 8)}); err != nil {
			t.Fatal(err)
		}
	}
	before := node.store.ScanSteps()
	clock.Advance(2 * time.Minute)
	testkit.Eventually(t, requestAging, "the sweep", func() bool {
		last, err := space.Head(base.K("session", fmt.Sprint(n-1)))
		stats, errStats := node.Stats(testkit.Context(t))
		return err == nil && errStats == nil && last.Version == 0 && stats.Requests == 0
	})
	return node.store.ScanSteps() - before
}

// Many writers of keys with a TTL do not outrun the sweeper.
func TestSweeperKeepsUp(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSweeperKeepsUp) {
		return
	}
	disk := &slowDisk{ext: ".log", kinds: []errorfs.OpKind{errorfs.OpFileSync, errorfs.OpFileSyncData}}
	cfg := testConfig(errorfs.Wrap(vfs.NewMem(), disk), storage.Synced)
	cfg.Shards, cfg.Storage.MemTableBytes = 64, 64<<20
	n, ctx := openTest(t, cfg), testkit.Context(t)
	disk.took.Store(int64(50 * time.Millisecond))
	defer disk.took.Store(0) // Close syncs under a lock, which would stop simulated time
	keyOf := func(round, i int) base.Key { return base.K(fmt.Sprint("session/", round, "/", i), "") }
	const rounds, keys = 40, 500
	for round := range rounds {
		var all sync.WaitGroup
		for i := range keys {
			all.Go(func() {
				if _, err := n.Write(ctx, base.Write{Key: keyOf(round, i), TTL: time.Millisecond}, base.RequestID{}); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	}
	for i := range keys {
		key := keyOf(rounds/4, i)
		if head, err := n.store.Space(n.host.ShardOf(key)).Head(key); err != nil || head.Exists() {
			t.Fatalf("%v is still stored: %v", key, err)
		}
	}
}

// A watch of one key does not read the changes that other watches are woken for.
func TestWatchesCostInProportion(t *testing.T) {
	if testkit.Simulate(t, TestWatchesCostInProportion) {
		return
	}
	const watches, rounds = 200, 3
	n := openTest(t, testConfig(vfs.NewMem(), storage.Relaxed))
	keyOf := func(i int) base.Key { return base.K("account", fmt.Sprintf("%03d", i%watches)) }
	var all sync.WaitGroup
	for i := range watches {
		all.Go(func() {
			for _, err := range n.Watch(t.Context(), base.OneKey(keyOf(i)), base.ReadOptions{Limit: 1 + rounds}) {
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	time.Sleep(time.Second)
	write := func(rounds int) {
		for i := range watches * rounds {
			mustWrite(t, n, put(keyOf(i), "v"))
			time.Sleep(time.Millisecond)
		}
	}
	write(1) // a watch that has begun before the first answer of its hub reads all changes up to its first
	before := n.store.ScanSteps()
	write(rounds)
	all.Wait()
	if steps := (n.store.ScanSteps() - before) / (watches * rounds); steps > 10 {
		t.Errorf("%d entries are stepped over for each event", steps)
	}
}

// The cost is in proportion too for keys that all expire in the same microsecond, as with ExpiresAt(midnight).
func TestSweepingOfOneExpiryCostsInProportion(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSweepingOfOneExpiryCostsInProportion) {
		return
	}
	steps := func(n int) int64 {
		start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
		clock := testkit.NewClock(start)
		cfg := testConfig(vfs.NewMem(), storage.Relaxed)
		cfg.Clock, cfg.Shards = clock.Now, 1
		cfg.Storage.MemTableBytes = 64 << 20 // no flush drops the deleted entries
		node := openTest(t, cfg)
		keyOf := func(i int) base.Key { return base.K("limit", fmt.Sprintf("%06d", i)) }
		for i := range n {
			mustWrite(t, node, base.Write{Key: keyOf(i), ExpiresAt: base.VersionAt(start.Add(time.Minute))})
		}
		before := node.store.ScanSteps()
		clock.Advance(2 * time.Minute)
		testkit.Eventually(t, time.Minute, "the sweep", func() bool {
			last, err := node.store.Space(0).Head(keyOf(n - 1))
			return err == nil && !last.Exists()
		})
		return node.store.ScanSteps() - before
	}
	if few, many := steps(2_000), steps(20_000); many > 15*few {
		t.Errorf("%d entries were stepped over for 2,000 keys, %d for 20,000", few, many)
	}
}

// While request ids run out one after the other, the sweeper removes them in pages, and rests between.
func TestSweeperRestsBesideRequestIDs(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSweeperRestsBesideRequestIDs) {
		return
	}
	disk := &slowDisk{ext: ".log", kinds: []errorfs.OpKind{errorfs.OpFileSync, errorfs.OpFileSyncData}}
	cfg := testConfig(errorfs.Wrap(vfs.NewMem(), disk), storage.Synced)
	cfg.Shards, cfg.Storage.MemTableBytes = 1, 64<<20
	cfg.Requests = RequestConfig{Retention: 3 * time.Minute, MaxPerShard: 100_000}
	n, ctx := openTest(t, cfg), testkit.Context(t)
	disk.took.Store(int64(20 * time.Millisecond))
	defer disk.took.Store(0) // Close syncs under a lock, which would stop simulated time
	write := func(d time.Duration) (writes uint64) {
		for began := time.Now(); time.Since(began) < d; writes++ {
			if _, err := n.Write(ctx, put(base.K("counter", ""), "v"), base.NewRequestID()); err != nil {
				t.Fatal(err)
			}
		}
		return writes
	}
	write(cfg.Requests.Retention + 5*time.Second)
	before := n.host.Status(0).Applied
	writes := write(10 * time.Second)
	if sweeps := n.host.Status(0).Applied - before - writes; sweeps > 60 { // 20 intervals
		t.Errorf("%d sweeps beside %d writes", sweeps, writes)
	}
}
