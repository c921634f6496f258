package logstore

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// A long log has longLog entries of longEntryBytes, and is truncated up to longLogCut.
const longLog, longLogCut, longEntryBytes = 400, 310, 4 << 10

// saveLongLog writes a long log for shard 1. It takes too few memtables for the engine to compact it.
func saveLongLog(t *testing.T, s *Store, rng *rand.Rand) []raftpb.Entry {
	list := raftEntries(1, 1, longLog)
	for i := range list {
		list[i].Cmd = testkit.Bytes(rng, longEntryBytes)
	}
	for batch := range slices.Chunk(list, 10) {
		save(t, s, update(1, raftpb.State{Term: 1}, batch))
	}
	return list
}

// expectEntries fails unless the log of shard 1 has these entries.
func expectEntries(t *testing.T, s *Store, want []raftpb.Entry) {
	t.Helper()
	got, _, err := s.IterateEntries(nil, 0, 1, 1, want[0].Index, want[len(want)-1].Index+1, math.MaxUint64)
	must(t, err)
	same := func(a, b raftpb.Entry) bool { return a.Index == b.Index && bytes.Equal(a.Cmd, b.Cmd) }
	if !slices.EqualFunc(got, want, same) {
		t.Errorf("got %d entries from %d on, which differ from the %d that were saved", len(got), want[0].Index, len(want))
	}
}

func TestTruncatedFilesAreDroppedUnread(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	list := saveLongLog(t, s, testkit.Rand(t))
	must(t, s.RemoveEntriesTo(1, 1, longLogCut))
	s.runRound(t.Context())

	metrics := s.db.Metrics()
	if got, limit := metrics.Total().TableBytesRead, uint64(2*s.cfg.MemTableBytes); got > limit {
		t.Errorf("compactions read %d bytes, want at most %d", got, limit)
	}
	if got, limit := metrics.Table.Local.LiveSize, uint64(longLog-longLogCut)*longEntryBytes*11/10; got > limit {
		t.Errorf("the files have %d bytes, want at most %d", got, limit)
	}
	expectEntries(t, s, list[longLogCut:])
}

func TestRoundKeepsEntriesWrittenAfterAReset(t *testing.T) {
	for name, empty := range map[string]func(*Store) error{
		"overwritten": func(*Store) error { return nil },
		"removed":     func(s *Store) error { return s.RemoveNodeData(1, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := mustOpen(t, memConfig(vfs.NewMem()))
			rng := testkit.Rand(t)
			saveLongLog(t, s, rng)
			must(t, s.RemoveEntriesTo(1, 1, longLogCut))
			must(t, empty(s))
			list := saveLongLog(t, s, rng)
			s.runRound(t.Context())
			expectEntries(t, s, list)
		})
	}
}

// TestPowerLossDuringARound cuts the power before each write of a round that drops files.
func TestPowerLossDuringARound(t *testing.T) {
	rng, disk := testkit.Rand(t), vfs.NewCrashableMem()
	crashRNG := testkit.Fork(rng)
	var armed atomic.Bool
	var mu sync.Mutex // protects clones and crashRNG
	var clones []*vfs.MemFS
	s := mustOpen(t, memConfig(errorfs.Wrap(freshLogs{disk}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			mu.Lock()
			defer mu.Unlock()
			clones = append(clones, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * (len(clones) % 3), RNG: crashRNG}))
		}
		return nil
	}))))
	list := saveLongLog(t, s, rng)
	must(t, s.RemoveEntriesTo(1, 1, longLogCut))
	armed.Store(true)
	s.runRound(t.Context())
	armed.Store(false)
	must(t, s.Close())

	if len(clones) == 0 {
		t.Fatal("the round wrote nothing")
	}
	for _, clone := range clones {
		after := mustOpen(t, memConfig(clone))
		expectEntries(t, after, list[longLogCut:])
		must(t, after.Close())
	}
}
