package diskio

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
)

// LockFile is the name of the lock file in a locked directory.
const LockFile = "LOCK"

// DirLock is the lock of a directory that a store has open. There are two locks:
//
//   - An flock on the directory itself. It belongs to the open file, so closing another descriptor cannot release it, and
//     there is no lock file that could be removed. It follows the inode through links and bind mounts.
//   - A lock on the file LOCK in the directory. It excludes the first release, which takes only this lock. It is also the
//     only lock on file systems that do not support flock on directories, such as NFS.
//
// An in-memory file system has only the second lock.
type DirLock struct {
	path string
	dir  *os.File    // nil if the file system does not support flock on directories
	info fs.FileInfo // identifies the locked directory; nil on an in-memory file system
	file io.Closer
}

// OnDisk reports whether fsys is the operating system's file system, or a wrapper around it.
func OnDisk(fsys vfs.FS) bool { return vfs.Root(fsys) == vfs.Default }

// Locate creates a directory if it is missing, and returns its absolute path with symbolic links resolved. That path stays
// valid if the process changes its working directory, or if a link is changed.
func Locate(fsys vfs.FS, dir string) (string, error) {
	if err := MakeDir(fsys, dir); err != nil {
		return "", Typed("create directory", err)
	}
	return Resolve(fsys, dir)
}

// Resolve is Locate for a directory that must exist.
func Resolve(fsys vfs.FS, dir string) (string, error) {
	info, err := fsys.Stat(dir)
	if err != nil {
		return "", Typed("directory", err)
	}
	if !info.IsDir() {
		return "", fmt.Errorf("%w: %s is not a directory", base.ErrInvalid, dir)
	}
	if !OnDisk(fsys) {
		return dir, nil
	}
	path, err := filepath.Abs(dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	return path, Typed("directory", err)
}

// LockDir locks a directory against other processes, and against other stores in this process. The error wraps ErrInUse if
// the directory is already locked.
func LockDir(fsys vfs.FS, dir string) (_ *DirLock, err error) {
	l := &DirLock{path: dir}
	defer func() {
		if err != nil {
			_ = l.Close()
		}
	}()
	if OnDisk(fsys) {
		if err := l.lockInode(); err != nil {
			return nil, err
		}
	}
	if l.file, err = Lock(fsys, fsys.PathJoin(dir, LockFile)); err != nil {
		return nil, err
	}
	return l, nil
}

// lockInode takes the lock on the directory itself, if its file system can lock it.
func (l *DirLock) lockInode() (err error) {
	dir, err := os.Open(l.path)
	if err != nil {
		return Typed("lock directory", err)
	}
	if l.info, err = dir.Stat(); err != nil {
		return Typed("lock directory", errors.Join(err, dir.Close()))
	}
	switch err := flock(dir); {
	case err == nil:
		l.dir = dir
	case lockUnsupported(err):
		_ = dir.Close()
	default:
		return lockError(l.path, errors.Join(err, dir.Close()))
	}
	if l.Moved() != nil { // between open and flock, a failed restore may have removed the directory
		return fmt.Errorf("%w: %s was replaced while it was locked", base.ErrInUse, l.path)
	}
	return nil
}

// Moved returns an error if the path no longer leads to the directory that is locked: it
// was moved away, removed, or replaced by another. The store must not touch files by name
// then, since they may be those of another store.
func (l *DirLock) Moved() error {
	if l == nil || l.info == nil {
		return nil
	}
	now, err := os.Stat(l.path)
	if errors.Is(err, fs.ErrNotExist) || errno.Is(err, syscall.ENOTDIR) || err == nil && !os.SameFile(l.info, now) {
		return fmt.Errorf("%w: %s was moved, removed or replaced while it was open", base.ErrUnavailable, l.path)
	}
	return nil
}

// RemoveFile removes the file LOCK from a directory that is being abandoned. The lock stays held until Close, except on systems
// that cannot remove a locked file.
func (l *DirLock) RemoveFile(fsys vfs.FS) (err error) {
	if PinsOpenFiles(fsys) {
		err, l.file = l.file.Close(), nil
	}
	return errors.Join(err, fsys.Remove(fsys.PathJoin(l.path, LockFile)))
}

// Close releases the lock.
func (l *DirLock) Close() error {
	var errs []error
	if l.file != nil {
		errs = append(errs, l.file.Close())
	}
	if l.dir != nil {
		errs = append(errs, funlock(l.dir), l.dir.Close())
	}
	return errors.Join(errs...)
}

// Lock locks a file, which it creates if it is missing. The error wraps ErrInUse if
// another store, in this or another process, has locked it.
func Lock(fsys vfs.FS, path string) (lock io.Closer, err error) {
	err = errors.ErrUnsupported
	if fsys == vfs.Default {
		lock, err = lockOpenFile(path)
	}
	if lockUnsupported(err) {
		lock, err = fsys.Lock(path)
	}
	if errno.Is(err, syscall.EROFS) {
		return io.NopCloser(nil), nil // no process can write there, so reading needs no lock
	}
	return lock, lockError(path, err)
}

// lockError wraps an error from locking path in the matching sentinel error. Pebble reports a conflict within the process as
// an error without an errno.
func lockError(path string, err error) error {
	var onPath *fs.PathError // matches if the lock file could not be created
	var code syscall.Errno
	switch {
	case err == nil:
		return nil
	case errors.As(err, &onPath):
		return Typed("lock", err)
	case lockUnsupported(err):
		return fmt.Errorf("%w: the file system of %s does not support file locks; mount it with locking enabled, or use a different one: %w",
			base.ErrInvalid, path, err)
	case !errors.As(err, &code), errno.Is(code, syscall.EAGAIN, syscall.EBUSY):
		return fmt.Errorf("%w: %s: another cache has it open, in this or another process", base.ErrInUse, path)
	case errno.Is(code, syscall.EACCES):
		return fmt.Errorf("%w: %s: %w", base.ErrInUse, path, err)
	}
	return Typed("lock "+path, err)
}
