package testdisk

import (
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Faulty puts faults on a file system: what errorfs does, and in files that are
// reused as well. Engines reuse their logs, and errorfs leaves such a file as it is, so
// that a disk that was to fail goes on working for as long as that log is written.
func Faulty(inner vfs.FS, faults errorfs.Injector) vfs.FS {
	return faultyFS{errorfs.Wrap(inner, faults), faults}
}

type faultyFS struct {
	*errorfs.FS
	faults errorfs.Injector
}

// ReuseForWrite implements vfs.FS.
func (fs faultyFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.faults.MaybeError(errorfs.Op{Kind: errorfs.OpReuseForWrite, Path: newname}); err != nil {
		return nil, err
	}
	if err := fs.Unwrap().Rename(oldname, newname); err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(newname, category)
}

// BadSectors is a fault for Faulty: a part of each data file cannot be read, from 32 to 64 KiB. The zero value fails nothing.
type BadSectors struct{ dir atomic.Pointer[string] }

// Break has the fault meet the files in a directory.
func (b *BadSectors) Break(dir string) { b.dir.Store(&dir) }

// Mend ends the fault.
func (b *BadSectors) Mend() { b.dir.Store(nil) }

// String implements errorfs.Injector.
func (b *BadSectors) String() string { return "bad sectors" }

// MaybeError implements errorfs.Injector.
func (b *BadSectors) MaybeError(op errorfs.Op) error {
	dir := b.dir.Load()
	if dir != nil && op.Kind == errorfs.OpFileReadAt && op.Offset>>15 == 1 && strings.HasPrefix(op.Path, *dir) && strings.HasSuffix(op.Path, ".sst") {
		return syscall.EIO
	}
	return nil
}
