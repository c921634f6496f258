package diskio

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base/errno"
)

// busyTimeout bounds the wait for a file that another program has open. Virus scanners and indexers open each new file for a moment.
const busyTimeout = 5 * time.Second

// OS returns the file system of the operating system.
func OS() vfs.FS { return windowsFS{vfs.Default} }

// PinsOpenFiles reports whether fsys refuses to replace a file that is open, and to remove one that is locked.
func PinsOpenFiles(fsys vfs.FS) bool { return OnDisk(fsys) }

// SameDisk reports whether two directories are on one file system, as far as that is known.
func SameDisk(a, b string) bool {
	x, err1 := Resolve(vfs.Default, a)
	y, err2 := Resolve(vfs.Default, b)
	return err1 == nil && err2 == nil && strings.EqualFold(filepath.VolumeName(x), filepath.VolumeName(y))
}

// windowsFS adapts Pebble's file system to the file sharing rules of Windows. A file that this process reads, as the scrubber
// does, can still be renamed or removed. An operation waits while another program has its file open, because an error would fence
// the store.
type windowsFS struct{ vfs.FS }

// whileBusy repeats an operation while its file is in use. Windows denies access to a file that is open and to be replaced,
// and to one that is being removed.
func whileBusy(fn func() error) error {
	err := fn()
	for began := time.Now(); errno.Is(err, syscall.EBUSY, syscall.ERROR_ACCESS_DENIED) && time.Since(began) < busyTimeout; err = fn() {
		time.Sleep(RetryPause)
	}
	return err
}

// Create implements vfs.FS.
func (w windowsFS) Create(name string, category vfs.DiskWriteCategory) (f vfs.File, err error) {
	err = whileBusy(func() error { f, err = w.FS.Create(name, category); return err })
	return f, err
}

// OpenReadWrite implements vfs.FS.
func (w windowsFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (f vfs.File, err error) {
	err = whileBusy(func() error { f, err = w.FS.OpenReadWrite(name, category, opts...); return err })
	return f, err
}

// ReuseForWrite implements vfs.FS.
func (w windowsFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := w.Rename(oldname, newname); err != nil {
		return nil, err
	}
	return w.OpenReadWrite(newname, category)
}

// Rename implements vfs.FS.
func (w windowsFS) Rename(oldname, newname string) error {
	return whileBusy(func() error { return w.FS.Rename(oldname, newname) })
}

// Remove implements vfs.FS.
func (w windowsFS) Remove(name string) error {
	return whileBusy(func() error { return w.FS.Remove(name) })
}

// RemoveAll implements vfs.FS.
func (w windowsFS) RemoveAll(name string) error {
	return whileBusy(func() error { return w.FS.RemoveAll(name) })
}

// Open implements vfs.FS. The options are hints for Linux.
func (w windowsFS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	var f *os.File
	err := whileBusy(func() (err error) {
		// Unlike os.Open, this lets others rename and remove the file.
		f, err = openFile(name, syscall.GENERIC_READ, syscall.FILE_SHARE_READ|syscall.FILE_SHARE_WRITE|syscall.FILE_SHARE_DELETE, syscall.OPEN_EXISTING)
		return err
	})
	if err != nil {
		return nil, err
	}
	return readFile{f}, nil
}

// Lock implements vfs.FS. The lock excludes only other writers. Pebble's own lock would also fail while a program reads the file.
func (w windowsFS) Lock(name string) (io.Closer, error) {
	f, err := openFile(name, syscall.GENERIC_WRITE, syscall.FILE_SHARE_READ, syscall.OPEN_ALWAYS)
	if errno.Is(err, syscall.EBUSY) {
		return nil, syscall.EBUSY // see lockError
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// openFile opens a file or a directory with the arguments of CreateFile.
func openFile(name string, access, share, creation uint32) (*os.File, error) {
	path, err := syscall.UTF16PtrFromString(name)
	if err == nil {
		var h syscall.Handle
		if h, err = syscall.CreateFile(path, access, share, nil, creation, syscall.FILE_FLAG_BACKUP_SEMANTICS, 0); err == nil {
			return os.NewFile(uintptr(h), name), nil
		}
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: err}
}

// Unwrap implements vfs.FS.
func (w windowsFS) Unwrap() vfs.FS { return w.FS }

// readFile is a file that is open for reading.
type readFile struct{ *os.File }

// Stat implements vfs.File.
func (f readFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return readFileInfo{info}, nil
}

// Prefetch implements vfs.File.
func (readFile) Prefetch(int64, int64) error { return nil }

// Preallocate implements vfs.File.
func (readFile) Preallocate(int64, int64) error { return errors.ErrUnsupported }

// SyncData implements vfs.File.
func (f readFile) SyncData() error { return f.Sync() }

// SyncTo implements vfs.File.
func (f readFile) SyncTo(int64) (bool, error) { return true, f.Sync() }

type readFileInfo struct{ fs.FileInfo }

// DeviceID implements vfs.FileInfo.
func (readFileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
