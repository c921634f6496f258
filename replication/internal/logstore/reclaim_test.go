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
	"github.com/lni/dragonboat/v4/raftio"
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

// A log that is replaced or removed as a whole was never truncated.
func TestDeadLogsAreDroppedUnread(t *testing.T) {
	for name, kill := range map[string]func(*Store) error{
		"snapshot": func(s *Store) error {
			return s.SaveRaftState([]raftpb.Update{{ShardID: 1, ReplicaID: 1, Snapshot: snapshotAt(1, 2*longLog)}}, 1)
		},
		"snapshot and entries": func(s *Store) error {
			u := update(1, raftpb.State{Term: 2}, raftEntries(2, 2*longLog+1, 2*longLog+3))
			u.Snapshot = snapshotAt(1, 2*longLog)
			return s.SaveRaftState([]raftpb.Update{u}, 1)
		},
		"removed": func(s *Store) error { return s.RemoveNodeData(1, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := mustOpen(t, memConfig(vfs.NewMem()))
			saveLongLog(t, s, testkit.Rand(t))
			must(t, kill(s))
			logs, entries := len(s.List()), liveEntries(s)
			s.runRound(t.Context())
			metrics, limit := s.db.Metrics(), uint64(4*longEntryBytes)
			if read, left := metrics.Total().TableBytesRead, metrics.Table.Local.LiveSize; read > limit || left > limit {
				t.Errorf("compactions read %d bytes and left %d, want at most %d", read, left, limit)
			}
			if len(s.List()) != logs {
				t.Errorf("the round has changed the list of logs to %+v", s.List())
			}
			if entries > 0 {
				expectEntries(t, s, raftEntries(2, 2*longLog+1, 2*longLog+3))
			}
		})
	}
}

// The old entries are needed until the snapshot that replaces them is durable.
func TestRoundKeepsALogUntilItsSnapshotIsSaved(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	saveLongLog(t, s, testkit.Rand(t))
	unwritten := s.db.NewBatch()
	defer unwritten.Close()
	_, err := s.putUpdate(unwritten, &raftpb.Update{ShardID: 1, ReplicaID: 1, Snapshot: snapshotAt(1, 2*longLog)})
	must(t, err)
	id := raftio.NodeInfo{ShardID: 1, ReplicaID: 1}
	must(t, s.dropFiles(t.Context(), id))
	if first, last, _, err := s.bounds(id, 0); err != nil || first != 1 || last != longLog {
		t.Errorf("the engine has the entries %d to %d: %v", first, last, err)
	}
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
	testkit.CITier(t)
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
