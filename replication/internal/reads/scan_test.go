package reads

import (
	"fmt"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// onlyNode is the log of a node without peers.
type onlyNode struct{ bench }

func (*onlyNode) ConsistentSnapshots() bool { return true }

const scanned = 10_000 // keys of newScanReader

// newScanReader returns a reader with so many shards that hold keys of a primary each.
func newScanReader(t testing.TB, shards int) *Reader {
	store, err := storage.Open(storage.Config{Shards: shards})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	r := &Reader{Store: store, Log: new(onlyNode), Now: time.Now}
	for i := range shards {
		r.AllShards = append(r.AllShards, base.ShardID(i))
		r.Shards = append(r.Shards, NewShard(store, base.ShardID(i)))
	}
	batch := store.NewBatch()
	defer batch.Release()
	for i := range scanned {
		batch.Put(r.ShardOf(scannedKey(i)), scannedKey(i), storage.Record{Version: 1, Value: []byte("value")})
	}
	if err := batch.Apply(); err != nil {
		t.Fatal(err)
	}
	return r
}

func scannedKey(i int) base.Key { return base.K(fmt.Sprintf("key/%05d", i), "") }

// TestScanReadsLittle: however many shards there are, a scan reads few items more than it yields. Each
// page may read one more of each shard, and a margin.
func TestScanReadsLittle(t *testing.T) {
	testkit.CITier(t)
	rnd := testkit.Rand(t)
	for _, shards := range []int{1, 12, 30} {
		r := newScanReader(t, shards)
		for _, c := range []struct{ limit, pages int }{{10, 1}, {100, 1}, {1000, 1}, {0, 6}} {
			before, yielded, runs := r.Store.ScanSteps(), 0, 20
			for range runs {
				from := rnd.IntN(scanned - 1000)
				if c.limit == 0 {
					from = 0
				}
				rng := base.Range{Start: scannedKey(from)}
				for it, err := range r.Scan(t.Context(), rng, base.ReadOptions{Limit: c.limit}) {
					if err != nil || it.Key != scannedKey(from) {
						t.Fatalf("%v, %v; want %v", it.Key, err, scannedKey(from))
					}
					from, yielded = from+1, yielded+1
				}
			}
			steps := int(r.Store.ScanSteps() - before)
			t.Logf("%d shards, limit %d: %.2f steps per item", shards, c.limit, float64(steps)/float64(yielded))
			if most := yielded + yielded/4 + runs*c.pages*shards; steps > most || yielded < runs*c.limit {
				t.Errorf("%d shards, limit %d: %d steps of the engine for %d items, want at most %d", shards, c.limit, steps, yielded, most)
			}
		}
	}
}

// A scan that stays in the primary where it starts reads no other shard.
func TestScanStartsWithOneShard(t *testing.T) {
	const rows, limit = 300, 100
	r, primary := newScanReader(t, 30), scannedKey(scanned/2).Primary
	row := func(i int) base.Key { return base.K(primary, fmt.Sprintf("%03d", i)) }
	batch := r.Store.NewBatch()
	defer batch.Release()
	for i := range rows {
		batch.Put(r.ShardOf(row(i)), row(i), storage.Record{Version: 1})
	}
	if err := batch.Apply(); err != nil {
		t.Fatal(err)
	}
	for reverse, last := range map[bool]int{false: rows/2 + limit, true: rows/2 - limit} {
		steps := func(rng base.Range) int64 {
			before, got := r.Store.ScanSteps(), base.Key{}
			for it, err := range r.Scan(t.Context(), rng, base.ReadOptions{After: row(rows / 2), Limit: limit, Reverse: reverse}) {
				if got = it.Key; err != nil {
					t.Fatal(err)
				}
			}
			if got != row(last) {
				t.Errorf("reverse %v: the scan of %v ended at %v, want %v", reverse, rng, got, row(last))
			}
			return r.Store.ScanSteps() - before
		}
		if all, one := steps(base.All()), steps(base.Primary(primary)); all != one {
			t.Errorf("reverse %v: %d steps of the engine over all shards, %d in the primary", reverse, all, one)
		}
	}
}
