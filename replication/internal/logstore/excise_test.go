package logstore

import (
	"bytes"
	"errors"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// exciseGate holds an excise that has taken its sequence number and is about to write the manifest. It is an errorfs.Injector.
type exciseGate struct {
	// anyWriter makes it hold the flush that an excise waits for too, and any other writer of the manifest.
	anyWriter bool

	mu      sync.Mutex    // protects the fields below
	caught  chan struct{} // closed when an excise is held; nil while the gate is open
	opened  chan struct{}
	holding bool
}

// String implements errorfs.Injector.
func (*exciseGate) String() string { return "hold an excise" }

// MaybeError implements errorfs.Injector.
func (g *exciseGate) MaybeError(op errorfs.Op) error {
	writesManifest := op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "MANIFEST-")
	if !writesManifest {
		return nil
	}
	if !g.anyWriter && !bytes.Contains(debug.Stack(), []byte("(*DB).Excise")) {
		return nil
	}
	g.mu.Lock()
	if g.caught == nil || g.holding {
		g.mu.Unlock()
		return nil
	}
	g.holding = true
	close(g.caught)
	opened := g.opened
	g.mu.Unlock()
	<-opened
	return nil
}

// shut makes the gate hold the next excise, and returns a channel that is closed once it does.
func (g *exciseGate) shut() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.caught, g.opened = make(chan struct{}), make(chan struct{})
	return g.caught
}

// catch shuts the gate, and waits for an excise for at most so long.
func (g *exciseGate) catch(timeout time.Duration) {
	select {
	case <-g.shut():
	case <-time.After(timeout):
	}
}

// open lets excises pass, and reports whether one was held.
func (g *exciseGate) open() (held bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.caught != nil {
		close(g.opened)
	}
	held = g.holding
	g.caught, g.holding = nil, false
	return held
}

// crashDuringExcise returns what a power loss leaves while an excise is not yet in the manifest, and another group is appending an
// entry. prepare runs between the flush and the excise. With asOldRelease, the entry does not wait for the excise.
func crashDuringExcise(t *testing.T, prepare func(*Store), asOldRelease bool) (disk *vfs.MemFS, kept []raftpb.Entry) {
	live := vfs.NewCrashableMem()
	gate := exciseGate{anyWriter: true}
	s := mustOpen(t, memConfig(errorfs.Wrap(freshLogs{live}, &gate)))
	list := saveLongLog(t, s, testkit.Rand(t))
	must(t, s.RemoveEntriesTo(1, 1, longLogCut))
	save(t, s, update(2, raftpb.State{Term: 1}, nil))

	s.snapshots.Lock() // stops the round after its flush
	flushes := s.db.Metrics().Flush.Count
	var round sync.WaitGroup
	round.Go(func() { s.runRound(t.Context()) })
	testkit.Eventually(t, time.Minute, "the flush", func() bool {
		m := s.db.Metrics()
		return m.Flush.Count > flushes && m.WAL.Size == 0
	})
	prepare(s)
	caught := gate.shut()
	s.snapshots.Unlock()
	<-caught
	synced := syncs(s)
	round.Go(func() { // returns only after the excise
		if err := appendFirstEntry(s, asOldRelease); err != nil {
			t.Error(err)
		}
	})
	testkit.Eventually(t, time.Minute, "the sync of the entry, or its wait", func() bool {
		return syncs(s) > synced || s.SavingFor() > 50*time.Millisecond
	})
	disk = live.CrashClone(vfs.CrashCloneCfg{})
	gate.open()
	round.Wait()
	must(t, s.Close())
	return disk, list[longLogCut+10:]
}

// appendFirstEntry appends an entry to the empty log of group 2.
func appendFirstEntry(s *Store, asOldRelease bool) error {
	u := update(2, raftpb.State{Term: 1}, raftEntries(1, 1, 1))
	if !asOldRelease {
		return s.SaveRaftState([]raftpb.Update{u}, 1)
	}
	b := s.db.NewBatch()
	return errors.Join(putEntry(b, idOf(&u), &u.EntriesToSave[0]), b.Commit(pebble.Sync), b.Close())
}

// An excise takes a sequence number and writes nothing to the engine's log, so a write during it would seem to follow on a lost one.
// Releases up to 0.6.0 made such writes.
func TestPowerLossDuringAnExcise(t *testing.T) {
	for name, prepare := range map[string]func(*Store){
		"in the log of the flush": func(*Store) {},
		"in a log of its own":     func(s *Store) { must(t, s.RemoveEntriesTo(1, 1, longLogCut+10)) },
	} {
		t.Run(name, func(t *testing.T) {
			disk, kept := crashDuringExcise(t, prepare, false)
			expectEntries(t, mustOpen(t, memConfig(disk)), kept)
		})
		t.Run(name+" of an old release", func(t *testing.T) {
			disk, kept := crashDuringExcise(t, prepare, true)
			cfg := memConfig(disk)
			cfg.ClusterFormat = base.Format060
			s := mustOpen(t, cfg)
			expectEntries(t, s, kept)
			if rs, err := s.ReadRaftState(2, 1, 0); err != nil || rs.EntryCount != 1 {
				t.Errorf("the other group has %d entries, want 1: %v", rs.EntryCount, err)
			}
			finalized := disk.CrashClone(vfs.CrashCloneCfg{})
			expectEntries(t, mustOpen(t, memConfig(finalized)), kept) // opening has closed the gap
		})
	}
}

// A copy of the files is put back over those of a later time, whose first log the engine had deleted by then.
func TestLaterLogsAreRefused(t *testing.T) {
	for _, lost := range []uint64{1, 2, 3, 50} {
		disk := vfs.NewCrashableMem()
		s := mustOpen(t, memConfig(freshLogs{disk}))
		save(t, s, update(1, raftpb.State{Term: 1}, raftEntries(1, 1, 5)))
		mixed := disk.CrashClone(vfs.CrashCloneCfg{})
		must(t, s.db.Flush())
		save(t, s, update(1, raftpb.State{Term: 1}, raftEntries(1, 6, 5+lost)))
		must(t, s.db.Flush())
		save(t, s, update(1, raftpb.State{Term: 1}, raftEntries(1, 6+lost, 6+lost)))
		copyNewestLog(t, disk, mixed, s.engineDir())
		must(t, s.Close())

		opened, err := Open(memConfig(mixed))
		if err == nil {
			must(t, opened.Close())
		}
		if !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), "non-empty directory") {
			t.Errorf("%d writes are missing between two logs: %v", lost, err)
		}
	}
}

func copyNewestLog(t *testing.T, from, to vfs.FS, dir string) {
	names, err := from.List(dir)
	must(t, err)
	logs := slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, logSuffix) })
	path := from.PathJoin(dir, slices.Max(logs))
	must(t, vfs.CopyAcrossFS(from, path, to, path))
}

// A probe takes no sequence number, so it leaves no gap.
func TestProbeSyncsAndChangesNothing(t *testing.T) {
	disk, full := vfs.NewCrashableMem(), new(atomic.Bool)
	cfg := memConfig(freshLogs{disk})
	cfg.DiskFull = full.Load
	s, entries := mustOpen(t, cfg), raftEntries(1, 1, 5)
	before := syncs(s)
	if probe := s.Probe(1); !probe.Synced || syncs(s) == before {
		t.Errorf("the probe has not synced: %+v", probe)
	}
	save(t, s, update(1, raftpb.State{Term: 1}, entries))
	full.Store(true)
	if probe := s.Probe(1); probe.Synced {
		t.Error("the probe has written to a full disk")
	}
	expectEntries(t, mustOpen(t, memConfig(disk.CrashClone(vfs.CrashCloneCfg{}))), entries)
}
