package node

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// sized is a node by itself with so many keys, in tables on several levels.
type sized struct {
	*Node
	t    *testing.T
	keys int
	rng  *rand.Rand
}

func newSized(t *testing.T, keys int) *sized {
	t.Helper()
	cfg := testConfig(vfs.NewMem(), storage.Relaxed)
	cfg.Storage.MemTableBytes = 256 << 10
	cfg.Storage.ReadCacheBytes = -1 // its hits depend on how often the same few keys are read
	s := &sized{Node: openTest(t, cfg), t: t, keys: keys, rng: testkit.Rand(t)}
	const batch = 500
	for i := 0; i < keys; i += batch {
		var writes []base.Write
		for j := range batch {
			writes = append(writes, base.Write{Key: s.key(i + j), Value: testkit.Bytes(s.rng, 100)})
		}
		if _, err := s.MultiWrite(testkit.Context(t), writes, base.TxOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.store.Flush(testkit.Context(t)); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *sized) key(i int) base.Key {
	return base.K(fmt.Sprintf("p%04d", i/100), fmt.Sprintf("s%02d", i%100))
}

func (s *sized) any() base.Key { return s.key(s.rng.IntN(s.keys)) }

func (s *sized) must(err error) {
	if err != nil {
		s.t.Fatal(err)
	}
}

// TestCallsCostTheSameAtTenTimesTheSize does the same calls beside few keys and beside ten times as
// many, and compares what is counted and not how long it takes.
func TestCallsCostTheSameAtTenTimesTheSize(t *testing.T) {
	if testkit.Race {
		t.Skip("the checks of the storage engine allocate, and one goroutine has no races")
	}
	const keys, calls, memTables = 3_000, 2_000, 40 // the writes below fill so many memtables at most
	ctx := testkit.Context(t)
	for _, c := range []struct {
		name string
		do   func(s *sized) float64
		// factor and slack bound what it may be at ten times the size: a tree may have one more level.
		factor, slack float64
	}{
		{"entries that a scan of 100 steps over", func(s *sized) float64 {
			before := s.store.ScanSteps()
			for range calls / 10 {
				n := 0
				for _, err := range s.RangeScan(ctx, base.Primary(s.any().Primary), base.ReadOptions{Limit: 100}) {
					s.must(err)
					n++
				}
				if n != 100 {
					t.Fatalf("%d items", n)
				}
			}
			return float64(s.store.ScanSteps()-before) / (calls / 10)
		}, 1.1, 2},
		{"allocations of a get", func(s *sized) float64 {
			s.must(s.store.Compact(ctx, nil))
			for i := range s.keys { // then the blocks of all tables are in memory
				_, err := s.Get(ctx, s.key(i), base.ReadOptions{})
				s.must(err)
			}
			return testing.AllocsPerRun(calls, func() {
				_, err := s.Get(ctx, s.any(), base.ReadOptions{})
				s.must(err)
			})
		}, 1.25, 2},
		{"allocations of a put", func(s *sized) float64 {
			value := testkit.Bytes(s.rng, 100)
			return testing.AllocsPerRun(calls, func() {
				_, err := s.Write(ctx, base.Write{Key: s.any(), Value: value}, base.RequestID{})
				s.must(err)
			})
		}, 1.25, 3},
		{"flushes for the same writes", func(s *sized) float64 {
			before := s.store.Stats().Flushes
			for range 2 * calls {
				_, err := s.Write(ctx, base.Write{Key: s.any(), Value: testkit.Bytes(s.rng, 2000)}, base.RequestID{})
				s.must(err)
			}
			return float64(s.store.Stats().Flushes - before)
		}, 1, memTables}, // one flush takes as many memtables as wait for it
		{"bytes on the disk for each byte stored, after all was written over", func(s *sized) float64 {
			for i := range s.keys {
				_, err := s.Write(ctx, base.Write{Key: s.key(i), Value: testkit.Bytes(s.rng, 100)}, base.RequestID{})
				s.must(err)
			}
			s.must(s.store.Compact(ctx, nil))
			return float64(s.store.Stats().DiskBytes-int64(s.store.Stats().WALBytes)) / float64(100*s.keys)
		}, 1.25, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			small, large := c.do(newSized(t, keys)), c.do(newSized(t, 10*keys))
			t.Logf("%.2f, at ten times the size %.2f", small, large)
			if large > c.factor*small+c.slack {
				t.Errorf("%.2f, at ten times the size %.2f", small, large)
			}
		})
	}
}
