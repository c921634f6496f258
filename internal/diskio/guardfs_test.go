package diskio

import (
	"bytes"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// forgetfulFS reports a full disk only when a file is synced, and has dropped by then what was written since the last
// sync, as the page cache does.
type forgetfulFS struct {
	vfs.FS
	full *atomic.Bool
}

// Create implements vfs.FS.
func (fs forgetfulFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return &forgetfulFile{File: f, full: fs.full}, err
}

type forgetfulFile struct {
	vfs.File
	full            *atomic.Bool
	synced, written int64
}

// Write implements vfs.File.
func (f *forgetfulFile) Write(p []byte) (int, error) {
	f.written += int64(len(p))
	return f.File.Write(p)
}

// Sync implements vfs.File.
func (f *forgetfulFile) Sync() error {
	if f.full.Load() {
		_, _ = f.File.WriteAt(make([]byte, f.written-f.synced), f.synced)
		return syscall.EDQUOT
	}
	f.synced = f.written
	return f.File.Sync()
}

// TestFullDiskAtSync: a log has what was written to it, though the first syncs have found no space.
func TestFullDiskAtSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, full := vfs.NewMem(), new(atomic.Bool)
		g := NewGuardFS(forgetfulFS{mem, full}, GuardConfig{Fence: NewFence(), WaitForSpace: true, SpaceInterval: time.Second})
		g.Retry(true)
		f, err := g.Create("1.log", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		var want []byte
		for i, part := range []string{"one", "two", "three", "four"} {
			full.Store(i%2 == 1)
			time.AfterFunc(5*time.Second, func() { full.Store(false) })
			for range 3 {
				want = append(want, part...)
				if _, err := f.Write([]byte(part)); err != nil {
					t.Fatal(err)
				}
			}
			if err := f.Sync(); err != nil || g.Fence.Down() {
				t.Fatal(err, g.Fence.Err())
			}
			time.Sleep(10 * time.Second)
		}
		if got, err := ReadFile(mem, "1.log", 1<<10); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%q, %v", got, err)
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestBallast: pieces are given up one by one, and made again as far as there is space.
func TestBallast(t *testing.T) {
	mem := vfs.NewMem()
	b := NewBallast(mem, "", 4000)
	fill := func(spare int64, want int) {
		t.Helper()
		err := b.Fill(spare)
		if names, _ := mem.List(BallastDir); err != nil || len(names) != want {
			t.Errorf("with %d bytes to spare: %v, want %d pieces; %v", spare, names, want, err)
		}
	}
	fill(1<<30, 4)
	tries := 0
	if err := b.Relieve(func() error {
		if tries++; tries < 3 {
			return syscall.ENOSPC
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	fill(999, 2)
	fill(1999, 3)
	b.Grow(12_500)
	b.Grow(0)
	fill(1<<30, 12)
	b.Grow(1 << 30)
	fill(1<<30, 16)

	b = NewBallast(mem, "", 4000) // after a restart
	for range 16 {
		if !b.FreePiece() {
			t.Error("there is some left")
		}
	}
	if b.FreePiece() {
		t.Error("there is none left")
	}
	fill(-1, 0)
	fill(1<<30, 4)
}

// TestDirectorySyncedAtOnce: several goroutines may sync one open directory at a time, as flushes and compactions of
// the engine do. The race detector sees to it.
func TestDirectorySyncedAtOnce(t *testing.T) {
	t.Parallel()
	g := NewGuardFS(vfs.NewMem(), GuardConfig{Fence: NewFence()})
	dir, err := g.OpenDir("")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if err := dir.Sync(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if err := dir.Close(); err != nil {
		t.Error(err)
	}
}
