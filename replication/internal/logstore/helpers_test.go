package logstore

import (
	"errors"
	"fmt"
	"math"
	"testing"
	_ "unsafe" // for go:linkname

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	_ "github.com/lni/dragonboat/v4/plugin/tee" // links the built-in store
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	lnivfs "github.com/lni/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// memConfig is on a file system in memory. Commit indexes are written at once: the
// oracle numbers its steps by them.
func memConfig(fs vfs.FS) Config {
	return Config{Dir: "/node/log", FS: fs, MemTableBytes: 256 << 10, deadBytes: 64 << 10, commitLag: 1, ClusterFormat: base.NewestFormat}
}

// eagerConfig has small memtables, and reclaims whatever is dead in each round. So small logs are excised too.
func eagerConfig(fs vfs.FS) Config {
	cfg := crashConfig(fs)
	cfg.deadBytes = 1
	cfg.deadShare = math.MaxUint64
	return cfg
}

// excises returns how often the store has dropped files since it was opened. The engine counts that as an ingestion.
func excises(s *Store) uint64 { return s.db.Metrics().Ingest.Count }

// mustOpen opens a store that the test closes, unless it did before.
func mustOpen(t testing.TB, cfg Config) *Store {
	t.Helper()
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// newBuiltIn is the constructor of the log store that dragonboat uses unless
// it is given another one. It has no public name.
//
//go:linkname newBuiltIn github.com/lni/dragonboat/v4/internal/logdb.NewDefaultLogDB
func newBuiltIn(
	cfg config.NodeHostConfig, callback config.LogDBCallback, dirs, walDirs []string,
) (raftio.ILogDB, error)

func openBuiltIn(t testing.TB, dir string) raftio.ILogDB {
	t.Helper()
	for _, name := range []string{"logdb", "pebblekv"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	var cfg config.NodeHostConfig
	cfg.Expert.FS = lnivfs.Default
	cfg.Expert.Engine = config.EngineConfig{ExecShards: 4, CommitShards: 4, ApplyShards: 4, SnapshotShards: 4, CloseShards: 4}
	cfg.Expert.LogDB = config.GetTinyMemLogDBConfig()
	cfg.Expert.LogDB.Shards = 1
	db, err := newBuiltIn(cfg, nil, []string{dir}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return db
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantErr checks the sentinel of an error, and that it matches no other one.
func wantErr(t testing.TB, err, target error) {
	t.Helper()
	n := 0
	for _, sentinel := range []error{
		base.ErrCorrupt, base.ErrNoSpace, base.ErrClosed, base.ErrUnavailable, base.ErrInvalid, base.ErrInUse,
	} {
		if errors.Is(err, sentinel) {
			n++
		}
	}
	if !errors.Is(err, target) || n != 1 {
		t.Fatalf("error %v matches %d sentinels; want %v", err, n, target)
	}
}

// entries returns entries first..last of a term.
func raftEntries(term, first, last uint64) []raftpb.Entry {
	var list []raftpb.Entry
	for i := first; i <= last; i++ {
		list = append(list, raftpb.Entry{
			Term: term, Index: i, Type: raftpb.ApplicationEntry, Key: i * 7, Cmd: fmt.Appendf(nil, "%d of %d", i, term),
		})
	}
	return list
}

func update(shard uint64, state raftpb.State, list []raftpb.Entry) raftpb.Update {
	return raftpb.Update{ShardID: shard, ReplicaID: 1, State: state, EntriesToSave: list}
}

func save(t testing.TB, db raftio.ILogDB, updates ...raftpb.Update) {
	t.Helper()
	must(t, db.SaveRaftState(updates, 1))
}

// syncs returns how often the log of the engine was synced.
func syncs(s *Store) uint64 { return s.fs.Syncs().Log.Read().Count }

// liveEntries returns how many entries the replicas have that were used.
func liveEntries(s *Store) (sum uint64) {
	s.replicas.RLock()
	defer s.replicas.RUnlock()
	for _, n := range s.replicas.byID {
		sum += n.last + 1 - n.first
	}
	return sum
}
