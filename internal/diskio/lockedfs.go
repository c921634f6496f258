package diskio

import (
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS wraps inner in a file system that refuses to open, create or remove files once the locked directory has been moved or
// replaced (see Moved). Its path may then lead to an empty mount point, or to the directory of another store. Only an operation
// that is already running can still reach that other directory.
func (l *DirLock) FS(inner vfs.FS) vfs.FS { return lockedFS{inner, l} }

type lockedFS struct {
	vfs.FS
	lock *DirLock
}

// change calls fn, unless the locked directory has been moved or replaced.
func (l lockedFS) change(fn func() error) error {
	if err := l.lock.Moved(); err != nil {
		return err
	}
	return fn()
}

func (l lockedFS) open(fn func() (vfs.File, error)) (f vfs.File, err error) {
	err = l.change(func() (err error) { f, err = fn(); return err })
	return f, err
}

// Unwrap implements vfs.FS.
func (l lockedFS) Unwrap() vfs.FS { return l.FS }

// Lock implements vfs.FS.
func (l lockedFS) Lock(name string) (io.Closer, error) { return Lock(l.FS, name) }

// Create implements vfs.FS.
func (l lockedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return l.open(func() (vfs.File, error) { return l.FS.Create(name, category) })
}

// Open implements vfs.FS.
func (l lockedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return l.open(func() (vfs.File, error) { return l.FS.Open(name, opts...) })
}

// OpenReadWrite implements vfs.FS.
func (l lockedFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return l.open(func() (vfs.File, error) { return l.FS.OpenReadWrite(name, category, opts...) })
}

// ReuseForWrite implements vfs.FS.
func (l lockedFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return l.open(func() (vfs.File, error) { return l.FS.ReuseForWrite(oldname, newname, category) })
}

// Link implements vfs.FS.
func (l lockedFS) Link(oldname, newname string) error {
	return l.change(func() error { return l.FS.Link(oldname, newname) })
}

// Rename implements vfs.FS.
func (l lockedFS) Rename(oldname, newname string) error {
	return l.change(func() error { return l.FS.Rename(oldname, newname) })
}

// Remove implements vfs.FS.
func (l lockedFS) Remove(name string) error {
	return l.change(func() error { return l.FS.Remove(name) })
}

// RemoveAll implements vfs.FS.
func (l lockedFS) RemoveAll(name string) error {
	return l.change(func() error { return l.FS.RemoveAll(name) })
}

// MkdirAll implements vfs.FS.
func (l lockedFS) MkdirAll(dir string, perm os.FileMode) error {
	return l.change(func() error { return l.FS.MkdirAll(dir, perm) })
}
