package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/distributedcache/cache/internal/diskio"
)

const (
	installedSnapshot = "/r/host/s/snapshot.gbsnap"
	shrunkSnapshot    = "/r/host/s/snapshot.shrunk"
	installedBytes    = 2*freeStepBytes + 5
)

// watchedFile is a heldFile that reports each truncation.
type watchedFile struct {
	onTruncate func(size int64)
	closed     bool
}

func (f *watchedFile) Truncate(size int64) error { f.onTruncate(size); return nil }
func (f *watchedFile) Close() error              { f.closed = true; return nil }

// diskWithSnapshot returns a disk that durably has an installed snapshot, and the empty one that is to replace it.
func diskWithSnapshot(t *testing.T) *vfs.MemFS {
	disk := vfs.NewCrashableMem()
	err := disk.MkdirAll("/r/host/s", 0o755)
	for name, size := range map[string]int{installedSnapshot: installedBytes, shrunkSnapshot: emptySnapshotBytes} {
		f, createErr := disk.Create(name, writeCategory)
		if createErr != nil {
			t.Fatal(createErr)
		}
		_, writeErr := f.Write(make([]byte, size))
		err = errors.Join(err, writeErr, f.Sync(), f.Close())
	}
	if err := errors.Join(err, diskio.SyncExistingDirs(disk, "/", "/r", "/r/host", "/r/host/s")); err != nil {
		t.Fatal(err)
	}
	return disk
}

// TestPowerLossWhileASnapshotIsFreed cuts the power at each step. The truncated file must never come back under the snapshot's name.
func TestPowerLossWhileASnapshotIsFreed(t *testing.T) {
	disk := diskWithSnapshot(t)
	var sizes []int64
	old := &watchedFile{onTruncate: func(size int64) {
		sizes = append(sizes, size)
		if info, err := disk.CrashClone(vfs.CrashCloneCfg{}).Stat(installedSnapshot); err != nil || info.Size() != emptySnapshotBytes {
			t.Errorf("a power loss at %d bytes brings the old snapshot back: %v", size, err)
		}
	}}
	f := newHostFS(disk, "/r", soundFence(t))
	f.hold = func(vfs.FS, string) (heldFile, int64) { return old, installedBytes }
	if err := f.Rename(shrunkSnapshot, installedSnapshot); err != nil {
		t.Fatal(err)
	}
	f.freeing.Wait()
	if !slices.Equal(sizes, []int64{freeStepBytes + 5, 5, 0}) || !old.closed {
		t.Errorf("truncated to %v, closed: %v", sizes, old.closed)
	}
}

func TestSnapshotStaysWholeOnAFailedDisk(t *testing.T) {
	for _, failing := range []errorfs.OpKind{errorfs.OpRename, errorfs.OpOpenDir, errorfs.OpFileSync} {
		disk := errorfs.Wrap(diskWithSnapshot(t), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == failing {
				return syscall.EIO
			}
			return nil
		}))
		old := &watchedFile{onTruncate: func(int64) { t.Errorf("truncated after operation %v has failed", failing) }}
		f := newHostFS(disk, "/r", diskio.NewFence())
		f.hold = func(vfs.FS, string) (heldFile, int64) { return old, installedBytes }
		if err := f.Rename(shrunkSnapshot, installedSnapshot); err != nil {
			t.Fatal(err)
		}
		if f.freeing.Wait(); !old.closed {
			t.Errorf("the file stays open after operation %v has failed", failing)
		}
	}
}

// TestLinkedSnapshotIsNotTruncated covers a copy of a data directory that was made of hard links.
func TestLinkedSnapshotIsNotTruncated(t *testing.T) {
	path := filepath.Join(t.TempDir(), "snapshot.gbsnap")
	if err := os.WriteFile(path, make([]byte, installedBytes), 0o600); err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS != "windows" {
		held, size := holdOnDisk(vfs.Default, path)
		if held == nil || size != installedBytes || held.Close() != nil {
			t.Fatalf("a file of %d bytes is held as %v", size, held)
		}
	}
	if err := os.Link(path, path+".copy"); err != nil {
		t.Fatal(err)
	}
	if held, _ := holdOnDisk(vfs.Default, path); held != nil {
		t.Error("a file with a second name would be truncated")
	}
}
