package storage

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Writers that are faster than the compactions of their disk are slowed down, and never have to stop.
func TestWritersKeepPaceWithCompactions(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWritersKeepPaceWithCompactions) {
		return
	}
	rng := testkit.Rand(t)
	cfg := memConfig(testdisk.SlowTables{FS: vfs.NewMem(), BytesPerSec: 2 << 20})
	cfg.Durability = Volatile
	s := mustOpen(t, cfg)
	value, longest, began := make([]byte, 32<<10), time.Duration(0), time.Now()
	const batches = 2000
	for i := range batches {
		value = testkit.Bytes(rng, len(value))
		before := time.Now()
		mustPut(t, s, 0, base.K(strconv.Itoa(rng.IntN(100_000)), ""), base.Version(i+1), string(value))
		longest = max(longest, time.Since(before))
	}
	t.Logf("%d MiB in %v, the longest write took %v; %d stalls", batches*len(value)>>20, time.Since(began), longest, s.Stats().WriteStalls)
	if longest > 2*time.Second {
		t.Errorf("a write took %v", longest)
	}
}

// Keys that rise, as those of a ledger, make files that overlap only with those of the flush before. L0 gets many sublevels that way, but
// the engine sees no reason to compact it: writers that waited for that would wait for ever.
func TestRisingKeysDoNotWait(t *testing.T) {
	if testkit.Simulate(t, TestRisingKeysDoNotWait) {
		return
	}
	rng := testkit.Rand(t)
	cfg := memConfig(vfs.NewMem())
	cfg.Durability = Volatile
	s := mustOpen(t, cfg)
	defer time.AfterFunc(time.Hour, func() { s.fence.Trip(base.ErrUnavailable) }).Stop() // ends a write that hangs
	value, waited := make([]byte, 32<<10), time.Duration(0)
	for i := range 2000 {
		value = testkit.Bytes(rng, len(value))
		before := time.Now()
		mustPut(t, s, 0, base.K("ledger", fmt.Sprintf("%06d", i+i%2*6)), base.Version(i+1), string(value))
		waited += time.Since(before)
		time.Sleep(10 * time.Millisecond)
	}
	if sublevels := s.metrics.Read().Levels[0].Sublevels; sublevels <= stallSublevels || waited > 0 {
		t.Errorf("writes have waited for %v with %d sublevels; want no wait with more than %d", waited, sublevels, stallSublevels)
	}
}
