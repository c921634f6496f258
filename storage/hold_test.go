package storage

import (
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestWhenCompactionsAreHeld(t *testing.T) {
	const mib, memTable = 1 << 20, 64 << 20
	for _, c := range []struct {
		name      string
		sublevels int32
		l0, below int64
		allowed   bool
		want      bool
	}{
		{"small flushes over a large level", 6, 10 * mib, 256 * mib, true, true},
		{"L0 is shallow", 2, 10 * mib, 256 * mib, true, false},
		{"L0 is too deep for scans", holdSublevels, 10 * mib, 256 * mib, true, false},
		{"L0 is worth compacting", 6, holdMemTables * memTable, 256 * mib, true, false},
		{"L0 is as large as the level below", 6, 100 * mib, 100 * mib, true, false},
		{"the store is small", 6, mib, 60 * mib, true, false},
		{"the disk is full", 6, 10 * mib, 256 * mib, false, false},
	} {
		levels := make([]pebble.LevelMetrics, 7)
		levels[0].Sublevels, levels[0].TablesSize, levels[5].TablesSize = c.sublevels, c.l0, c.below
		if got := new(l0Hold).update(time.Now(), levels, memTable, c.allowed); got != c.want {
			t.Errorf("%s: held is %v, want %v", c.name, got, c.want)
		}
	}
}

// Small flushes do not rewrite the level below L0 until the hold expires or somebody asks for a compaction.
func TestSmallFlushesAreCompactedTogether(t *testing.T) {
	if testkit.Simulate(t, TestSmallFlushesAreCompactedTogether) {
		return
	}
	rng := testkit.Rand(t)
	cfg := memConfig(vfs.NewMem())
	cfg.Durability = Volatile
	s := mustOpen(t, cfg)
	const valueBytes, flushes = 8 << 10, 10
	keys, version := int(3*cfg.MemTableBytes/valueBytes), base.Version(0)
	put := func(key string) {
		version++
		mustPut(t, s, 0, base.K(key, ""), version, string(testkit.Bytes(rng, valueBytes)))
	}
	sublevels := func() int32 { return s.metrics.Read().Levels[0].Sublevels }
	compact := func() {
		if err := s.Compact(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
	}
	flushSmall := func() {
		for range flushes {
			put("0")
			put("9")
			if err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if got := sublevels(); got != flushes || s.pace.delay.Load() != 0 {
			t.Fatalf("%d small flushes left %d sublevels and a write delay of %d", flushes, got, s.pace.delay.Load())
		}
	}
	for i := range keys {
		put(strconv.Itoa(i))
	}
	compact()

	flushSmall()
	began := time.Now()
	if compact(); sublevels() != 0 || time.Since(began) > time.Second {
		t.Errorf("Compact took %v and left %d sublevels", time.Since(began), sublevels())
	}

	flushSmall()
	if time.Sleep(maxHold); sublevels() >= compactSublevels {
		t.Errorf("L0 still has %d sublevels after the hold expired", sublevels())
	}
}
