package diskio

import (
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Unreadable remembers the data file that the disk has last failed to read. A bad sector shows so, and so does damage on a file
// system with checksums. The zero value knows no such file.
type Unreadable struct{ path atomic.Pointer[string] }

// Note remembers a file if the error of its read is one of the disk, and reports whether it is.
func (u *Unreadable) Note(path string, err error) bool {
	if err == nil || !IsUnreadable(err) || IsExhausted(err) {
		return false
	}
	u.path.Store(new(path))
	return true
}

// File returns the path of the file; "" if there is none.
func (u *Unreadable) File() string {
	if path := u.path.Load(); path != nil {
		return *path
	}
	return ""
}

// Forget is called for a file that can be read again, or is gone.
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

// finishedTable returns an open data file as a tableReader. It closes the file after an error.
func (g *GuardFS) finishedTable(f vfs.File, path string) (vfs.File, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &tableReader{File: f, path: path, info: info, unreadable: &g.Unreadable}, nil
}

// Stat implements vfs.File. It cannot fail: the engine would leave the file open then.
func (f *tableReader) Stat() (vfs.FileInfo, error) { return f.info, nil }

// ReadAt implements vfs.File.
func (f *tableReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.unreadable.Note(f.path, err)
	return n, err
}
