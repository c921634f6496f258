package diskio

import (
	"io"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS wraps inner in a file system whose operations the Watchdog monitors.
func (w *Watchdog) FS(inner vfs.FS) vfs.FS { return &watchedFS{inner, w} }

type watchedFS struct {
	vfs.FS
	dog *Watchdog
}

func (w *watchedFS) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.dog}, nil
}

// Unwrap implements vfs.FS.
func (w *watchedFS) Unwrap() vfs.FS { return w.FS }

// Lock implements vfs.FS.
func (w *watchedFS) Lock(name string) (io.Closer, error) { return Lock(w.FS, name) }

// Create implements vfs.FS.
func (w *watchedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer w.dog.others.begin().end()
	return w.file(w.FS.Create(name, category))
}

// Open implements vfs.FS.
func (w *watchedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	defer w.dog.others.begin().end()
	return w.file(w.FS.Open(name, opts...))
}

// OpenReadWrite implements vfs.FS.
func (w *watchedFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	defer w.dog.others.begin().end()
	return w.file(w.FS.OpenReadWrite(name, category, opts...))
}

// OpenDir implements vfs.FS.
func (w *watchedFS) OpenDir(name string) (vfs.File, error) {
	defer w.dog.others.begin().end()
	return w.file(w.FS.OpenDir(name))
}

// ReuseForWrite implements vfs.FS.
func (w *watchedFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer w.dog.others.begin().end()
	return w.file(w.FS.ReuseForWrite(oldname, newname, category))
}

// Link implements vfs.FS.
func (w *watchedFS) Link(oldname, newname string) error {
	defer w.dog.others.begin().end()
	return w.FS.Link(oldname, newname)
}

// Rename implements vfs.FS.
func (w *watchedFS) Rename(oldname, newname string) error {
	defer w.dog.others.begin().end()
	return w.FS.Rename(oldname, newname)
}

// Remove implements vfs.FS.
func (w *watchedFS) Remove(name string) error {
	defer w.dog.others.begin().end()
	return w.FS.Remove(name)
}

// RemoveAll implements vfs.FS.
func (w *watchedFS) RemoveAll(name string) error {
	defer w.dog.others.begin().end()
	return w.FS.RemoveAll(name)
}

// MkdirAll implements vfs.FS.
func (w *watchedFS) MkdirAll(dir string, perm os.FileMode) error {
	defer w.dog.others.begin().end()
	return w.FS.MkdirAll(dir, perm)
}

// List implements vfs.FS.
func (w *watchedFS) List(dir string) ([]string, error) {
	defer w.dog.others.begin().end()
	return w.FS.List(dir)
}

// Stat implements vfs.FS.
func (w *watchedFS) Stat(name string) (vfs.FileInfo, error) {
	defer w.dog.others.begin().end()
	return w.FS.Stat(name)
}

// GetDiskUsage implements vfs.FS.
func (w *watchedFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	defer w.dog.others.begin().end()
	return w.FS.GetDiskUsage(path)
}

type watchedFile struct {
	vfs.File
	dog *Watchdog
}

// Read implements vfs.File.
func (f *watchedFile) Read(p []byte) (int, error) {
	defer f.dog.endRead(f.dog.reads.begin(), time.Now())
	return f.File.Read(p)
}

// ReadAt implements vfs.File.
func (f *watchedFile) ReadAt(p []byte, offset int64) (int, error) {
	defer f.dog.endRead(f.dog.reads.begin(), time.Now())
	return f.File.ReadAt(p, offset)
}

// Write implements vfs.File.
func (f *watchedFile) Write(p []byte) (int, error) {
	defer f.dog.others.begin().end()
	return f.File.Write(p)
}

// WriteAt implements vfs.File.
func (f *watchedFile) WriteAt(p []byte, offset int64) (int, error) {
	defer f.dog.others.begin().end()
	return f.File.WriteAt(p, offset)
}

// Prefetch implements vfs.File.
func (f *watchedFile) Prefetch(offset, length int64) error {
	defer f.dog.others.begin().end()
	return f.File.Prefetch(offset, length)
}

// Preallocate implements vfs.File.
func (f *watchedFile) Preallocate(offset, length int64) error {
	defer f.dog.others.begin().end()
	return f.File.Preallocate(offset, length)
}

// Stat implements vfs.File.
func (f *watchedFile) Stat() (vfs.FileInfo, error) {
	defer f.dog.others.begin().end()
	return f.File.Stat()
}

// Sync implements vfs.File.
func (f *watchedFile) Sync() error {
	defer f.dog.others.begin().end()
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *watchedFile) SyncData() error {
	defer f.dog.others.begin().end()
	return f.File.SyncData()
}

// SyncTo implements vfs.File.
func (f *watchedFile) SyncTo(length int64) (bool, error) {
	defer f.dog.others.begin().end()
	return f.File.SyncTo(length)
}

// Close implements vfs.File.
func (f *watchedFile) Close() error {
	defer f.dog.others.begin().end()
	return f.File.Close()
}
