package storage

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const pages, pageBytes = 600, 16 << 10

// putPages writes incompressible values, about 10 MiB in all.
func putPages(t *testing.T, s *Store, version base.Version) {
	t.Helper()
	noise, value := rand.NewChaCha8([32]byte{}), make([]byte, pageBytes)
	for i := range pages {
		_, _ = noise.Read(value)
		mustWrite(t, s, func(b *Batch) { b.Put(base.ShardID(i%4), job(i), Record{Version: version, Value: value}) })
	}
	if err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// deletePages deletes all but the first few pages. Like the state machine, it looks each record up first.
func deletePages(t *testing.T, s *Store, keep int) {
	t.Helper()
	time.Sleep(time.Millisecond) // a pass that starts between two batches would leave too little garbage for another
	inBatches(t, s, pages-keep, func(b *Batch, i int) {
		i += keep
		if _, err := b.Head(base.ShardID(i%4), job(i)); err != nil {
			t.Fatal(err)
		}
		b.Delete(base.ShardID(i%4), job(i))
	})
}

// wantSpaceAndRest waits a few minutes, checks that the files hold little more than the live pages, and that the store then rests.
func wantSpaceAndRest(t *testing.T, s *Store, livePages int) {
	t.Helper()
	time.Sleep(4 * garbageInterval)
	if have, live := s.tableBytes(), int64(livePages*pageBytes); have > live+live/garbageShare {
		t.Errorf("the files have %d KiB for %d KiB of live values", have>>10, live>>10)
	}
	scanCost(t, s, false, livePages)
	wantRest(t, s)
}

// wantRest checks that a trickle of writes and deletes causes neither flushes nor compactions.
func wantRest(t *testing.T, s *Store) {
	t.Helper()
	before := s.Stats()
	for range 5 {
		mustPut(t, s, 0, base.K("heartbeat", ""), 1, "x")
		mustWrite(t, s, func(b *Batch) { b.Delete(0, base.K("heartbeat", "")) })
		time.Sleep(garbageInterval)
	}
	if after := s.Stats(); after.Flushes != before.Flushes || after.Compactions != before.Compactions {
		t.Errorf("an idle store made %d flushes and %d compactions", after.Flushes-before.Flushes, after.Compactions-before.Compactions)
	}
}

func TestDeletedValuesFreeTheirSpace(t *testing.T) {
	eachKind(t, 8<<20, func(t *testing.T, cfg Config) {
		s := openGrown(t, cfg)
		putPages(t, s, 1)
		wantSpaceAndRest(t, s, pages)
		deletePages(t, s, 50)
		wantSpaceAndRest(t, s, 50)
	})
}

func TestOverwrittenValuesFreeTheirSpace(t *testing.T) {
	eachKind(t, 16<<20, func(t *testing.T, cfg Config) {
		s := openGrown(t, cfg)
		putPages(t, s, 1)
		putPages(t, s, 2)
		wantSpaceAndRest(t, s, pages)
	})
}

// A store that is larger than baseBytes has a level between L0 and the last one. New values rest there, above the old ones.
func TestOverwrittenValuesBelowL0FreeTheirSpace(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestOverwrittenValuesBelowL0FreeTheirSpace) {
		return
	}
	cfg := memConfig(vfs.NewMem())
	cfg.MemTableBytes, cfg.Durability = 16<<20, Volatile
	s := openGrown(t, cfg)
	const live = minBaseBytes * 5 / 4 / pageBytes
	noise, value := rand.NewChaCha8([32]byte{}), make([]byte, pageBytes)
	putEvery := func(step int, version base.Version) {
		for i := 0; i < live; i += step {
			_, _ = noise.Read(value)
			page := i / step * 37 % (live / step) * step // each flush spans all keys
			mustWrite(t, s, func(b *Batch) { b.Put(0, job(page), Record{Version: version, Value: value}) })
		}
		if err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	putEvery(1, 1)
	if err := s.compactSpan(t.Context(), spanOf(0)); err != nil {
		t.Fatal(err)
	}
	putEvery(1, 2)
	wantSpaceAndRest(t, s, live)
}

func TestSpaceReturnsAfterARestartAndAfterASnapshot(t *testing.T) {
	eachKind(t, 8<<20, func(t *testing.T, cfg Config) {
		s := openGrown(t, cfg)
		putPages(t, s, 1)
		time.Sleep(3 * garbageInterval)
		backup, err := s.NewSnapshot()
		if err != nil {
			t.Fatal(err)
		}
		deletePages(t, s, 50)
		time.Sleep(2 * garbageInterval)
		if got := len(readAll(t, backup, PageRequest{KeysOnly: true}, 0)); got != pages {
			t.Errorf("the snapshot has %d pages, want %d", got, pages)
		}
		if _ = backup.Close(); cfg.Dir != "" {
			mustClose(t, s)
			s = mustOpen(t, cfg)
		}
		wantSpaceAndRest(t, s, 50)
	})
}

// Scans that keep passing old versions start a pass, although writes never pause.
func TestScansPayForACompaction(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestScansPayForACompaction) {
		return
	}
	cfg := memConfig(vfs.NewMem())
	cfg.MemTableBytes = 32 << 20
	s := mustOpen(t, cfg)
	for version := range base.Version(2) {
		putPages(t, s, version+1)
	}
	upperLevels := func() int64 {
		m := s.metrics.Read()
		total := m.Total()
		return total.AggregateSize() - m.Levels[len(m.Levels)-1].AggregateSize()
	}
	time.Sleep(garbageInterval / 4)
	if upperLevels() < pages*pageBytes {
		t.Fatal("the engine has merged the versions by itself")
	}
	for scans := 0; upperLevels() > 0; scans++ {
		if scans == 1000 {
			t.Fatalf("%d scans have lost %d bytes of work, and started no pass", scans, s.scanDebt.Load())
		}
		scanCost(t, s, false, pages)
		time.Sleep(garbageInterval / 2000)
	}
}
