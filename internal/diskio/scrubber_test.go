package diskio

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

func mustWork(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// newPatrol makes an engine in /store/engine that often begins a new manifest, and keeps each flush as a data file.
func newPatrol(t testing.TB, disk vfs.FS) *Scrubber {
	g := NewGuardFS(disk, GuardConfig{Fence: NewFence()})
	mustWork(t, MakeDir(disk, "/store"))
	db, err := g.OpenEngine(EngineConfig{
		Root: "/store", Dir: "engine", Fresh: true,
		Options: &pebble.Options{MaxManifestFileSize: 1, DisableAutomaticCompactions: true, L0StopWritesThreshold: 1000},
		Log:     &EngineLog{Logger: slog.New(slog.DiscardHandler), Fence: g.Fence, Syncs: g.Syncs()},
	})
	mustWork(t, err)
	t.Cleanup(func() { mustWork(t, db.Close(), g.Seal.Close()) })
	return &Scrubber{FS: g, DB: db, Findings: new(Findings)}
}

func (p *Scrubber) addTable(t testing.TB, key int) {
	mustWork(t, p.DB.Set([]byte{byte(key)}, []byte("value"), pebble.Sync), p.DB.Flush())
}

// TestSealOfLogs pins the place of the records, and that the manifest is read as the engine writes it.
func TestSealOfLogs(t *testing.T) {
	disk := vfs.NewMem()
	p := newPatrol(t, disk)
	for i := range 20 {
		p.addTable(t, i)
		mustWork(t, p.DB.Set(nil, []byte("value"), pebble.Sync))
		_, log := p.FS.Seal.latest()
		if start, err := findReplayStart(disk, "/store/engine"); err != nil || start.oldestLog != log.file {
			t.Fatalf("the oldest log is %d, not %d: %v", start.oldestLog, log.file, err)
		}
		seal, err := ReadFile(disk, "/store/SEAL", 2000)
		if err != nil || !bytes.HasPrefix(seal[512+64*(log.serial%8):], log.encode()) {
			t.Fatalf("the seal lacks %+v: %v", log, err)
		}
	}
}

// A log that is closed and not yet flushed must not lose its last writes, wherever it is cut.
func TestClosedLogIsSealedToItsEnd(t *testing.T) {
	disk, path := vfs.NewMem(), ""
	t.Run("write", func(t *testing.T) {
		p := newPatrol(t, disk)
		p.addTable(t, 0)
		mustWork(t, p.DB.Set([]byte("first"), nil, pebble.Sync), p.DB.Set([]byte("last"), nil, pebble.Sync))
		_, log := p.FS.Seal.latest()
		path = p.path(logName(log.file))
	})
	whole, err := ReadFile(disk, path, 1<<20)
	mustWork(t, err, CheckLogs(disk, "/store", "/store/engine"))
	for size := range whole {
		mustWork(t, WriteFile(disk, path, whole[:size]))
		if err := CheckLogs(disk, "/store", "/store/engine"); !errors.Is(err, base.ErrCorrupt) {
			t.Fatalf("%d of %d bytes: %v", size, len(whole), err)
		}
	}
}

func TestNewEngineBesideAnOldSeal(t *testing.T) {
	disk := vfs.NewMem()
	t.Run("old", func(t *testing.T) {
		p := newPatrol(t, disk)
		for i := range 5 {
			p.addTable(t, i)
		}
	})
	mustWork(t, disk.RemoveAll("/store/engine"))
	t.Run("new", func(t *testing.T) { newPatrol(t, disk).addTable(t, 0) })
	mustWork(t, CheckLogs(disk, "/store", "/store/engine"))
}

// Damage to any data file is found within two rounds, also in a file that is younger than the patrol.
func TestScrubGetsToEachFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		p := newPatrol(t, disk)
		ctx, cancel := context.WithCancel(t.Context())
		var scrub sync.WaitGroup
		defer func() { cancel(); scrub.Wait() }()
		scrub.Go(func() { p.scrub(ctx) })
		for i := range 6 {
			p.addTable(t, i)
			synctest.Wait()
			path := p.path(Tables(p.DB)[i].Name)
			for _, want := range []Finding{{path, FaultDamaged}, {}} { // the second flip undoes the first
				data, err := ReadFile(disk, path, 1<<20)
				data[3] ^= 1
				mustWork(t, err, WriteFile(disk, path, data))
				if time.Sleep(2*scrubRound + time.Second); p.Findings.First() != want {
					t.Fatalf("%+v, want %+v", p.Findings.First(), want)
				}
			}
		}
	})
}

// A file that is being replaced is no damage, and never gets its former contents back.
func TestKeptBesideWrites(t *testing.T) {
	disk, kept := vfs.NewMem(), new(SmallFileCache)
	ctx, cancel := context.WithCancel(t.Context())
	var patrol sync.WaitGroup
	defer func() { cancel(); patrol.Wait() }()
	patrol.Go(func() {
		for ctx.Err() == nil {
			kept.Repair(func(path string, err error) { t.Errorf("%s was written anew: %v", path, err) })
		}
	})
	for i := range 2000 {
		want := fmt.Append(nil, i)
		mustWork(t, kept.Replace(disk, "/POLICY", want))
		if got, err := ReadFile(disk, "/POLICY", 10); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s, want %s: %v", got, want, err)
		}
	}
}

func TestRepairIsReportedForAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var found Findings
		found.noteRepair("/KEYS")
		for _, want := range []string{"/KEYS", ""} {
			if time.Sleep(59 * time.Minute); found.Repaired() != want {
				t.Errorf("%q, want %q", found.Repaired(), want)
			}
		}
	})
}

// FuzzOldestLog: bytes behind a manifest, as a crash leaves them, never make an older log necessary again.
func FuzzOldestLog(f *testing.F) {
	disk := vfs.NewMem()
	p := newPatrol(f, disk)
	p.addTable(f, 0)
	current, log := p.FS.Seal.latest()
	manifest, err := ReadFile(disk, p.path(manifestName(current.file)), 1<<20)
	mustWork(f, err)
	f.Add(manifest)
	f.Add(manifest[:len(manifest)/2])
	f.Fuzz(func(t *testing.T, tail []byte) {
		if start, _ := readReplayStart(bytes.NewReader(append(bytes.Clone(manifest), tail...))); start.oldestLog < log.file {
			t.Errorf("log %d, want %d at least", start.oldestLog, log.file)
		}
	})
}
