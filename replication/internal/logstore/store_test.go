package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestDirectoryIsLocked(t *testing.T) {
	cfg := Config{Dir: t.TempDir() + "/a/b", FS: vfs.Default}
	s := mustOpen(t, cfg)
	_, err := Open(cfg)
	wantErr(t, err, base.ErrInUse)
	must(t, s.Close())
	must(t, s.Close())
	must(t, mustOpen(t, cfg).Close())
}

func TestFormat(t *testing.T) {
	if got := string(encodeFormat(formatVersion)); got != "raftlog 2\nbd398dfd2e04f22f\n" {
		t.Errorf("format file %q", got)
	}
	for _, c := range []struct {
		name   string
		change func(fs vfs.FS, path string, content []byte)
		want   error
	}{
		{"Newer", func(fs vfs.FS, path string, _ []byte) { rewrite(t, fs, path, encodeFormat(formatVersion+1)) }, base.ErrInvalid},
		{"Older", func(fs vfs.FS, path string, _ []byte) { rewrite(t, fs, path, encodeFormat(formatVersion-1)) }, base.ErrInvalid},
		{"Empty", func(fs vfs.FS, path string, _ []byte) { rewrite(t, fs, path, nil) }, base.ErrCorrupt},
		{"Rotten", func(fs vfs.FS, path string, b []byte) { b[3] ^= 1; rewrite(t, fs, path, b) }, base.ErrCorrupt},
		{"Longer", func(fs vfs.FS, path string, b []byte) { rewrite(t, fs, path, append(b, 'x')) }, base.ErrCorrupt},
		{"Lost", func(fs vfs.FS, path string, _ []byte) { must(t, fs.Remove(path)) }, base.ErrCorrupt},
		{"EngineLost", func(fs vfs.FS, _ string, _ []byte) { must(t, fs.RemoveAll("/node/log/engine")) }, base.ErrCorrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := mustOpen(t, memConfig(fs))
			save(t, s, update(1, raftpb.State{Term: 1}, nil))
			must(t, s.Close())
			path := "/node/log/" + formatFile
			sound := slurp(t, fs, path)
			c.change(fs, path, bytes.Clone(sound))
			if c.want == base.ErrCorrupt && c.name != "EngineLost" { // the copy takes its place
				must(t, mustOpen(t, memConfig(fs)).Close())
				if mended := slurp(t, fs, path); !bytes.Equal(mended, sound) {
					t.Errorf("%q was not mended", mended)
				}
				c.change(fs, path, bytes.Clone(sound))
			}
			c.change(fs, path+diskio.CopySuffix, bytes.Clone(sound))
			_, err := Open(memConfig(fs))
			wantErr(t, err, c.want)
		})
	}
}

func slurp(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	must(t, err)
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(f)
	must(t, err)
	return b
}

func rewrite(t *testing.T, fs vfs.FS, path string, content []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.Write(content)
	must(t, errors.Join(err, f.Close()))
}

// TestRecordBytes pins the keys and values.
func TestRecordBytes(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	id := raftio.NodeInfo{ShardID: 2, ReplicaID: 3}
	must(t, s.SaveBootstrapInfo(2, 3, raftpb.Bootstrap{Join: true, Type: raftpb.OnDiskStateMachine}))
	must(t, s.SaveRaftState([]raftpb.Update{{
		ShardID: 2, ReplicaID: 3, State: raftpb.State{Term: 4, Vote: 5, Commit: 6},
		EntriesToSave: []raftpb.Entry{{Term: 4, Index: 258, Cmd: []byte("x")}},
	}}, 1))
	node := "\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03"
	want := [][2]string{
		{"b" + node, "\x01\x10\x01\x18\x03"},
		{"e" + node + "\x00\x00\x00\x00\x00\x00\x01\x02", "\x01\x00\x04\x01\x82\x02\x07\x01x\x7f"},
		{"s" + node, "\x01\x08\x04\x10\x05\x18\x06"},
	}
	var got [][2]string
	must(t, s.scan([]byte{0}, []byte{0xff}, func(key, value []byte) (bool, error) {
		got = append(got, [2]string{string(key), string(value)})
		return true, nil
	}))
	if !slices.Equal(got, want) {
		t.Errorf("records\n%q\nwant\n%q", got, want)
	}
	if key := entryKey(id, 258); !bytes.Equal(key, []byte(want[1][0])) {
		t.Errorf("key %x", key)
	}
}

// The commit index is written late, but no later than what raft wants to find together
// with it: a snapshot.
func TestCommitIndexIsWrittenLate(t *testing.T) {
	fs := vfs.NewCrashableMem()
	cfg := memConfig(fs)
	cfg.commitLag = 100
	s := mustOpen(t, cfg)
	commit := func(index uint64) raftpb.State { return raftpb.State{Term: 2, Vote: 1, Commit: index} }
	found := func(fs vfs.FS) uint64 {
		left := cfg
		left.FS = fs
		s := mustOpen(t, left)
		defer func() { must(t, s.Close()) }()
		rs, err := s.ReadRaftState(1, 1, 1)
		must(t, err)
		return rs.State.Commit
	}
	rng := testkit.Rand(t)
	crashed := func() uint64 {
		return found(fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: testkit.Fork(rng)}))
	}

	save(t, s, update(1, commit(3), raftEntries(2, 1, 50)))
	save(t, s, update(1, commit(40), raftEntries(2, 51, 300)))
	if rs, err := s.ReadRaftState(1, 1, 1); err != nil || rs.State.Commit != 40 {
		t.Errorf("the store itself has %+v, %v; want 40", rs, err)
	}
	if got := crashed(); got != 3 {
		t.Errorf("commit index %d after a crash, want that of the vote, 3", got)
	}
	save(t, s, update(1, commit(103), nil))
	save(t, s, update(1, commit(104), raftEntries(2, 301, 301))) // with a sync
	if got := crashed(); got != 103 {
		t.Errorf("commit index %d after a crash, want 103, which is far ahead", got)
	}
	save(t, s, update(1, commit(140), nil))
	must(t, s.SaveSnapshots([]raftpb.Update{{ShardID: 1, ReplicaID: 1, Snapshot: snapshotAt(1, 130)}}))
	if got := crashed(); got < 130 {
		t.Errorf("commit index %d after a crash, behind the snapshot at 130", got)
	}
	save(t, s, update(1, commit(200), nil))
	must(t, s.Close())
	if got := found(fs); got != 200 {
		t.Errorf("commit index %d after a close, want 200", got)
	}
}

// What the data of a replica have is committed, but for what its log does not have.
func TestWhatIsAppliedIsCommitted(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	defer func() { must(t, s.Close()) }()
	save(t, s, update(1, raftpb.State{Term: 2, Vote: 1, Commit: 3}, raftEntries(2, 1, 50)))
	for _, c := range []struct{ applied, want uint64 }{{2, 3}, {40, 40}, {60, 50}, {7, 50}} {
		must(t, s.SetApplied(1, 1, c.applied))
		if rs, err := s.ReadRaftState(1, 1, 0); err != nil || rs.State.Commit != c.want {
			t.Errorf("applied up to %d: %+v, %v; want %d committed", c.applied, rs.State, err, c.want)
		}
	}
}

// After a crash a replica must know all changes of the members that it knew committed.
func TestChangesOfMembersAreKnown(t *testing.T) {
	fs := vfs.NewCrashableMem()
	cfg := memConfig(fs)
	cfg.commitLag = 1000
	s := mustOpen(t, cfg)
	defer func() { must(t, s.Close()) }()
	commit := func(index uint64) raftpb.State { return raftpb.State{Term: 2, Vote: 1, Commit: index} }
	change := func(index uint64) []raftpb.Entry {
		all := raftEntries(2, index, index)
		all[0].Type = raftpb.ConfigChangeEntry
		return all
	}
	save(t, s, update(1, commit(0), raftEntries(2, 1, 1)))
	for index := uint64(2); index < 8; index += 2 {
		save(t, s, update(1, commit(index-1), change(index)))
		if index == 4 {
			save(t, s, update(1, commit(index), nil))
		} else {
			save(t, s, update(1, commit(index), raftEntries(2, index+1, index+1)))
		}
		left := cfg
		left.FS = fs.CrashClone(vfs.CrashCloneCfg{})
		crashed := mustOpen(t, left)
		rs, err := crashed.ReadRaftState(1, 1, 1)
		must(t, errors.Join(err, crashed.Close()))
		if rs.State.Commit < index {
			t.Errorf("after the change at %d was committed, the commit index is %d", index, rs.State.Commit)
		}
	}
}

// The change is not the last entry, and is committed after a restart, or with more entries than the commit index may lag.
func TestChangeOfMembersWithinTheTail(t *testing.T) {
	for _, restart := range []bool{false, true} {
		fs := vfs.NewCrashableMem()
		cfg := memConfig(fs)
		cfg.commitLag = 10
		s := mustOpen(t, cfg)
		entries, committed := raftEntries(2, 1, 20), raftpb.State{Term: 2, Vote: 1, Commit: 20}
		entries[1].Type = raftpb.ConfigChangeEntry
		save(t, s, update(1, raftpb.State{Term: 2, Vote: 1, Commit: 1}, entries))
		if restart {
			must(t, s.Close())
			s, committed.Commit = mustOpen(t, cfg), 3
		}
		save(t, s, update(1, committed, nil))
		cfg.FS = fs.CrashClone(vfs.CrashCloneCfg{})
		crashed := mustOpen(t, cfg)
		rs, err := crashed.ReadRaftState(1, 1, 1)
		must(t, errors.Join(err, crashed.Close(), s.Close()))
		if rs.State.Commit < 2 {
			t.Errorf("restart %v: the commit index is %d", restart, rs.State.Commit)
		}
	}
}

func TestOnlyWhatMustBeDurableIsSynced(t *testing.T) {
	cfg := memConfig(vfs.NewMem())
	cfg.commitLag = 0
	s := mustOpen(t, cfg)
	state := raftpb.State{Term: 1, Vote: 1, Commit: 1}
	withSnapshot := update(2, raftpb.State{}, nil)
	withSnapshot.Snapshot = snapshotAt(2, 9)
	for _, c := range []struct {
		name    string
		updates []raftpb.Update
		syncs   uint64
	}{
		{"first state", []raftpb.Update{update(1, state, nil)}, 1},
		{"same state", []raftpb.Update{update(1, state, nil)}, 0},
		{"no state", []raftpb.Update{update(1, raftpb.State{}, nil)}, 0},
		{"commit index", []raftpb.Update{update(1, raftpb.State{Term: 1, Vote: 1, Commit: 2}, nil)}, 0},
		{"vote", []raftpb.Update{update(1, raftpb.State{Term: 1, Vote: 2, Commit: 2}, nil)}, 1},
		{"term", []raftpb.Update{update(1, raftpb.State{Term: 2, Vote: 2, Commit: 2}, nil)}, 1},
		{"entries of two shards", []raftpb.Update{
			update(1, raftpb.State{}, raftEntries(2, 1, 5)), update(2, state, raftEntries(1, 1, 5)),
		}, 1},
		{"commit index of one, entries of the other", []raftpb.Update{
			update(1, raftpb.State{Term: 2, Vote: 2, Commit: 3}, nil), update(2, state, raftEntries(1, 6, 6)),
		}, 1},
		{"snapshot", []raftpb.Update{withSnapshot}, 1},
	} {
		before := syncs(s)
		save(t, s, c.updates...)
		if got := syncs(s) - before; got != c.syncs {
			t.Errorf("%s: %d syncs of the log, want %d", c.name, got, c.syncs)
		}
	}
	entries, before := liveEntries(s), syncs(s)
	must(t, s.RemoveEntriesTo(1, 1, 3))
	if entries != 5 || liveEntries(s) != 2 || syncs(s) != before {
		t.Errorf("removing entries: %d of %d are left, after %d syncs", liveEntries(s), entries, syncs(s)-before)
	}
}

func TestStateIsComparedWithWhatIsOnDisk(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, memConfig(fs))
	state := raftpb.State{Term: 5, Vote: 1, Commit: 2}
	save(t, s, update(1, state, raftEntries(5, 1, 9)))
	must(t, s.Close())
	s = mustOpen(t, memConfig(fs))
	before := syncs(s)
	save(t, s, update(1, state, nil))
	if syncs(s) != before || liveEntries(s) != 9 {
		t.Errorf("saving the same state again: %d syncs, %d entries", syncs(s)-before, liveEntries(s))
	}
	save(t, s, update(1, raftpb.State{}, raftEntries(6, 3, 4)))
	got, _, err := s.IterateEntries(nil, 0, 1, 1, 1, 100, math.MaxUint64)
	if err != nil || len(got) != 4 {
		t.Errorf("entries behind a suffix that was overwritten after a restart: %v, error %v", got, err)
	}
}

func TestEntriesAreNotShared(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	list := raftEntries(1, 1, 3)
	save(t, s, update(1, raftpb.State{Term: 1}, list))
	list[1].Cmd[0] = '#'
	first, _, _ := s.IterateEntries(nil, 0, 1, 1, 1, 4, math.MaxUint64)
	first[0].Cmd[0] = '#'
	again, _, _ := s.IterateEntries(nil, 0, 1, 1, 1, 4, math.MaxUint64)
	for i, want := range raftEntries(1, 1, 3) {
		if !bytes.Equal(again[i].Cmd, want.Cmd) {
			t.Errorf("entry %d holds %q", i+1, again[i].Cmd)
		}
	}
}

func TestEntrySizeIsExact(t *testing.T) {
	rng := testkit.Rand(t)
	number := func() uint64 { return rng.Uint64() >> rng.IntN(65) }
	for range 10_000 {
		e := raftpb.Entry{
			Term: number(), Index: number(), Type: raftpb.EntryType(rng.IntN(4)), Key: number(), ClientID: number(),
			SeriesID: number(), RespondedTo: number(), Cmd: testkit.Bytes(rng, rng.IntN(300)),
		}
		if n, err := e.MarshalTo(make([]byte, e.Size())); err != nil || n != e.Size() {
			t.Fatalf("%+v has %d bytes, not %d: %v", e, n, e.Size(), err)
		}
	}
}

func TestClosedStore(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	must(t, s.Close())
	wantErr(t, s.SaveRaftState([]raftpb.Update{update(1, raftpb.State{Term: 1}, nil)}, 1), base.ErrClosed)
	_, _, err := s.IterateEntries(nil, 0, 1, 1, 1, 2, 0)
	wantErr(t, err, base.ErrClosed)
	s.List()
	if s.fence.Err() != nil {
		t.Error(s.fence.Err())
	}
}

func TestFactory(t *testing.T) {
	s := mustOpen(t, memConfig(vfs.NewMem()))
	db, err := s.Create(config.NodeHostConfig{}, nil, nil, nil)
	if err != nil || db != raftio.ILogDB(s) {
		t.Errorf("created %v, error %v", db, err)
	}
	if db.Name() != "distributedcache-pebble" || db.BinaryFormat() != 1 {
		t.Error("NodeHost refuses directories in which these have changed")
	}
}

// TestDiskUseIsBounded writes fifty times the live log and looks at the
// directory on the way.
func TestDiskUseIsBounded(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestDiskUseIsBounded) {
		return
	}
	const (
		shards, batch, live = 5, 200, 1200 // entries
		entryBytes          = 350
	)
	times := 50
	if testing.Short() || testkit.Race { // with the race detector it takes long
		times = 6
	}
	rounds := uint64(times * live / batch)
	fs := vfs.NewMem()
	cfg := memConfig(fs)
	cfg.MemTableBytes = 128 << 10
	s := mustOpen(t, cfg)
	rng := testkit.Rand(t)
	const liveBytes = shards * live * entryBytes
	var worst int64
	for i := range rounds {
		var updates []raftpb.Update
		for shard := range uint64(shards) {
			list := raftEntries(1, i*batch+1, (i+1)*batch)
			for j := range list {
				list[j].Cmd = testkit.Bytes(rng, entryBytes-50)
			}
			updates = append(updates, update(shard, raftpb.State{Term: 1, Commit: i * batch}, list))
		}
		save(t, s, updates...)
		if (i+1)*batch <= live {
			continue
		}
		var done <-chan struct{}
		for shard := range uint64(shards) {
			must(t, s.RemoveEntriesTo(shard, 1, (i+1)*batch-live))
			c, err := s.CompactEntriesTo(shard, 1, (i+1)*batch-live)
			must(t, err)
			done = c
		}
		<-done
		worst = max(worst, s.DiskBytes())
		// The engine deletes obsolete files a moment after a compaction.
		testkit.Eventually(t, time.Second, fmt.Sprintf("the directory to have at most 3 times the %d bytes of the live log", liveBytes), func() bool {
			return testdisk.TreeBytes(fs, "/node/log") <= 3*liveBytes
		})
	}
	t.Logf("live log %d bytes, disk use at most %d bytes, %.2f times", liveBytes, worst, float64(worst)/liveBytes)
	if got := liveEntries(s); got != shards*live {
		t.Errorf("%d live entries", got)
	}
}

// TestFilesAreMoved: compactions write entries that are still needed once at most, however many replicas append to the log. If files had
// entries of several replicas, each compaction would meet most of the log, and write it three times.
func TestFilesAreMoved(t *testing.T) {
	testkit.CITier(t)
	const replicas, entryBytes, live, total = 64, 4 << 10, 4 << 20, 24 << 20
	cfg := memConfig(vfs.NewMem())
	cfg.MemTableBytes = 256 << 10
	s := mustOpen(t, cfg)
	cmd := testkit.Bytes(testkit.Rand(t), entryBytes)
	for index := uint64(1); index <= total/replicas/entryBytes; index++ {
		updates := make([]raftpb.Update, replicas)
		for i := range updates {
			list := []raftpb.Entry{{Index: index, Term: 1, Type: raftpb.EncodedEntry, Cmd: cmd}}
			updates[i] = update(uint64(i), raftpb.State{Term: 1, Commit: index}, list)
		}
		save(t, s, updates...)
		const keep = live / replicas / entryBytes
		if index%(keep/2) == 0 && index > keep {
			for i := range updates {
				must(t, s.RemoveEntriesTo(uint64(i), 1, index-keep))
			}
		}
	}
	var flushed, compacted uint64
	for _, level := range s.db.Metrics().Levels {
		flushed, compacted = flushed+level.TableBytesFlushed, compacted+level.TableBytesCompacted
	}
	t.Logf("%d bytes were flushed, and %d compacted", flushed, compacted)
	if flushed < total/2 || compacted > flushed*3/2 {
		t.Errorf("%d bytes were flushed, and %d compacted", flushed, compacted)
	}
}

// TestCompactionIsOwned closes a store in the middle of compactions.
func TestCompactionIsOwned(t *testing.T) {
	if testkit.Simulate(t, TestCompactionIsOwned) {
		return
	}
	rng := testkit.Rand(t)
	list := raftEntries(1, 1, 500)
	for i := range list {
		list[i].Cmd = testkit.Bytes(rng, 2<<10) // so that the dead entries are worth a compaction
	}
	for run := range uint64(20) {
		s := mustOpen(t, memConfig(vfs.NewMem()))
		for batch := range slices.Chunk(list, 25) {
			save(t, s, update(1, raftpb.State{Term: 1}, batch))
		}
		var waiting []<-chan struct{}
		for i := range uint64(20) {
			save(t, s, update(1, raftpb.State{Term: 1}, raftEntries(1, 501+i, 501+i)))
			must(t, s.RemoveEntriesTo(1, 1, i*25+20))
			done, err := s.CompactEntriesTo(1, 1, i*25+20)
			must(t, err)
			waiting = append(waiting, done)
			if i == 19-run%5 {
				time.Sleep(ReclaimInterval) // a round begins, up to four saves before the close
			}
		}
		var closing sync.WaitGroup
		closing.Go(func() { must(t, s.Close()) })
		for _, done := range waiting {
			<-done
		}
		closing.Wait()
		if s.fence.Err() != nil {
			t.Fatal(s.fence.Err())
		}
	}
}
