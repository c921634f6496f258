package diskio

import (
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Unreadable records the data file that the disk most recently failed to read. The cause may be a bad sector, or corruption on
// a file system with checksums. The zero value records no file.
type Unreadable struct{ path atomic.Pointer[string] }

// Note records path if err, the result of reading the file, is a disk error. It reports whether that is the case.
func (u *Unreadable) Note(path string, err error) bool {
	if err == nil || !IsUnreadable(err) || IsExhausted(err) {
		return false
	}
	u.path.Store(new(path))
	return true
}

// File returns the path of the recorded file, or "" if there is none.
func (u *Unreadable) File() string {
	if path := u.path.Load(); path != nil {
		return *path
	}
	return ""
}

// Forget clears the record of path. It is called when that file is readable again, or has been removed.
func (u *Unreadable) Forget(path string) {
	if known := u.path.Load(); known != nil && *known == path {
		u.path.CompareAndSwap(known, nil)
	}
}

// tableReader is a data file of GuardFS that is open for reading.
type tableReader struct {
	vfs.File
	path       string
	info       vfs.FileInfo
	unreadable *Unreadable
}

// finishedTable wraps f, a completely written data file, in a tableReader. It closes f on failure.
func (g *GuardFS) finishedTable(f vfs.File, path string) (vfs.File, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &tableReader{File: f, path: path, info: info, unreadable: &g.Unreadable}, nil
}

// Stat implements vfs.File. It returns a cached result, because the engine would leak the open file if Stat failed.
func (f *tableReader) Stat() (vfs.FileInfo, error) { return f.info, nil }

// ReadAt implements vfs.File.
func (f *tableReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.unreadable.Note(f.path, err)
	return n, err
}
