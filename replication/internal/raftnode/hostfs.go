package raftnode

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	lni "github.com/lni/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// hostDir replaces the hostname in paths below the root.
const hostDir = "host"

// The files of dragonboat in its root. Anything else there is the directory named after the host.
const (
	statusFile = "dragonboat.ds"
	idFile     = "NODEHOST.ID"
	lockFile   = "LOCK"
	tmpSuffix  = ".tmp"
)

// writeCategory labels these writes in the statistics of the engine.
const writeCategory = vfs.DiskWriteCategory("replication-host")

// hostFS is the vfs of dragonboat for what it keeps beside the log: flag files and snapshots. It puts
// them on the file system of the store, and changes five things:
//
//   - dragonboat has the hostname in its paths and in a flag file, so that a renamed machine would
//     start empty. Here the path has a fixed name instead, and the flag file none.
//   - dragonboat writes flag files in place, and cannot start after a crash in between. Here they
//     are replaced atomically.
//   - dragonboat panics on most I/O errors. Here the first one trips the fence, and later changes are
//     discarded and succeed. Every file that is asked for then exists, so dragonboat gives up by
//     itself: it treats a snapshot as outdated, and a starting replica as removed
//     (dragonboat.ErrReplicaRemoved). Errors of reads are returned, and it does panic on them.
//   - dragonboat ends the process when it reads a damaged snapshot. Here the damage is an error of the read.
//   - A full disk is no failure. A snapshot that finds no room is given up (noroom.go), and other
//     changes, which are small, wait for space.
//
// Its methods may be called concurrently, those of one file may not.
type hostFS struct {
	inner vfs.FS
	root  string
	guard *diskio.Guard
	flush func() error // makes durable what the state machines have applied; may be nil

	// See freeing.go. hold is holdOnDisk, except in tests. closing ends the goroutines of freeing, and may be nil.
	hold    func(fsys vfs.FS, path string) (_ heldFile, size int64)
	closing <-chan struct{}
	freeing sync.WaitGroup

	mu      sync.Mutex        // protects what follows
	renamed map[string]string // new name -> old name of files that could not be renamed any more
	noRoom  map[string]bool   // the unfinished directories of snapshots that were given up
}

var _ lni.FS = (*hostFS)(nil)

// spaceInterval is the pause between two tries on a full disk.
const spaceInterval = time.Second

// exhaustedTimeout bounds how long an operation is retried for want of file descriptors or memory.
// Closing the node cannot end the retries, since dragonboat waits for the operations first.
const exhaustedTimeout = time.Minute

// newHostFS returns the file system that dragonboat is given as Expert.FS. root is the
// NodeHostDir, which must be nobody else's; WALDir must be empty. fence is tripped by every I/O
// error but those that say that a file does or does not exist.
func newHostFS(inner vfs.FS, root string, fence *diskio.Fence) *hostFS {
	root = filepath.Clean(root)
	if abs, err := filepath.Abs(root); err == nil {
		root = abs // as dragonboat does
	}
	guard := diskio.NewGuard(diskio.GuardConfig{
		Fence: fence, WaitForSpace: true, SpaceInterval: spaceInterval, WriteTimeout: exhaustedTimeout, ReadTimeout: exhaustedTimeout,
	})
	guard.Retry(true)
	return &hostFS{inner: inner, root: slashed(inner, root), guard: guard, hold: holdOnDisk, renamed: map[string]string{}, noRoom: map[string]bool{}}
}

// failed reports whether the disk, or anything else of the node, has failed.
func (f *hostFS) failed() bool { return f.guard.Fence.Down() }

// path returns the path of a file without the hostname.
func (f *hostFS) path(name string) string {
	name = slashed(f.inner, name)
	rel, ok := strings.CutPrefix(name, strings.TrimSuffix(f.root, separator)+separator)
	if !ok || rel == "" {
		return name
	}
	first, rest, _ := strings.Cut(rel, separator)
	if rest == "" && slices.Contains([]string{statusFile, idFile, lockFile}, strings.TrimSuffix(first, tmpSuffix)) {
		return name
	}
	return f.below(hostDir, rest)
}

// below returns a path below the root.
func (f *hostFS) below(elem ...string) string {
	return filepath.ToSlash(filepath.Join(f.root, filepath.Join(elem...)))
}

// separator is that of all paths behind hostFS.path, also on Windows.
const separator = "/"

// slashed cleans a path of dragonboat. On Windows that has a drive and backslashes, and a file system in memory knows neither.
func slashed(fsys vfs.FS, path string) string {
	path = filepath.Clean(path)
	if volume := filepath.VolumeName(path); volume != "" && !diskio.OnDisk(fsys) {
		path = path[len(volume):]
	}
	return filepath.ToSlash(path)
}

// isFlag reports whether a path is one of the flag files in the root.
func (f *hostFS) isFlag(path string) bool {
	return path == f.below(statusFile) || path == f.below(idFile)
}

// expected returns the error that a caller has to expect: a file does or does not exist.
func expected(op, path string, err error) error {
	for _, want := range []error{fs.ErrNotExist, fs.ErrExist} {
		if errors.Is(err, want) {
			return &fs.PathError{Op: op, Path: path, Err: want}
		}
	}
	return nil
}

// change runs an operation that changes the disk and may be retried. It returns only expected errors;
// done says whether the disk was changed.
func (f *hostFS) change(op, path string, fn func() error) (done bool, err error) {
	return f.guarded(f.guard.Write, op, path, fn)
}

// guarded is change with the guard's Write, or with its Once for what must not be retried.
func (f *hostFS) guarded(run func(op, name string, fn func() error) bool, op, path string, fn func() error) (done bool, want error) {
	snapshot := unfinishedSnapshot(path)
	if f.gaveUp(snapshot) {
		return false, nil
	}
	noRoom := false
	done = run(op, path, func() error {
		err := fn()
		if want = expected(op, path, err); want != nil {
			return nil
		}
		if noRoom = snapshot != "" && diskio.IsNoSpace(err); noRoom {
			return nil
		}
		return err
	})
	if noRoom {
		f.giveUp(snapshot)
	}
	return done && want == nil && !noRoom, want
}

// readError returns the error of an operation that only reads. If it is not expected, it fences.
func (f *hostFS) readError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	if want := expected(op, path, err); want != nil {
		return want
	}
	f.guard.Once(op, path, func() error { return err })
	return err
}

// closed fences if closing a file or a lock has failed.
func (f *hostFS) closed(path string, err error) {
	f.guard.Once("close", path, func() error { return err })
}

// Create implements vfs.FS of dragonboat.
func (f *hostFS) Create(name string) (lni.File, error) {
	path := f.path(name)
	if f.isFlag(path) {
		return &flagFile{discardFile: discardFile{name: path}, fs: f}, nil
	}
	return f.create(path)
}

func (f *hostFS) create(path string) (lni.File, error) {
	// The file is not truncated but new, as from Create of the engine, which
	// only promises appending to it, and dragonboat also writes at offsets.
	return f.writable("create", path, func() (vfs.File, error) {
		if err := f.inner.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		return f.inner.OpenReadWrite(path, writeCategory)
	})
}

// writable opens a file for writing. After a failure what is written to it is discarded.
func (f *hostFS) writable(op, path string, open func() (vfs.File, error)) (lni.File, error) {
	var inner vfs.File
	done, err := f.change(op, path, func() (err error) { inner, err = open(); return err })
	if err != nil {
		return nil, err
	}
	if !done {
		return &discardFile{name: path}, nil
	}
	return &hostFile{inner: inner, fs: f, name: path, unsynced: f.guard.NewUnsynced()}, nil
}

// OpenForAppend implements vfs.FS of dragonboat. The file must exist.
func (f *hostFS) OpenForAppend(name string) (lni.File, error) {
	path, size := f.path(name), int64(0)
	opened, err := f.writable("open", path, func() (vfs.File, error) {
		info, err := f.inner.Stat(path)
		if err != nil {
			return nil, err
		}
		size = info.Size()
		return f.inner.OpenReadWrite(path, writeCategory)
	})
	if real, ok := opened.(*hostFile); ok {
		real.pos = size
	}
	return opened, err
}

// ReuseForWrite implements vfs.FS of dragonboat.
func (f *hostFS) ReuseForWrite(oldname, newname string) (lni.File, error) {
	path := f.path(newname)
	return f.writable("reuse", path, func() (vfs.File, error) {
		return diskio.Reuse(f.inner, f.path(oldname), path, writeCategory)
	})
}

// Open implements vfs.FS of dragonboat.
func (f *hostFS) Open(name string, opts ...lni.OpenOption) (lni.File, error) {
	path := f.find(f.path(name))
	var inner vfs.File
	err := f.guard.Read(func() (err error) { inner, err = f.inner.Open(path); return err })
	if err != nil {
		return nil, f.readError("open", path, err)
	}
	opened := &hostFile{inner: inner, fs: f, name: path, unsynced: f.guard.NewUnsynced()}
	for _, opt := range opts {
		opt.Apply(opened)
	}
	if strings.HasSuffix(path, snapshotSuffix) {
		return checked(opened)
	}
	return opened, nil
}

// OpenDir implements vfs.FS of dragonboat.
func (f *hostFS) OpenDir(name string) (lni.File, error) {
	path := f.path(name)
	var inner vfs.File
	done, err := f.change("open", path, func() (err error) { inner, err = f.inner.OpenDir(path); return err })
	if err != nil {
		return nil, err
	}
	if !done {
		return &discardFile{name: path, dir: true}, nil
	}
	return &hostFile{inner: inner, fs: f, name: path, unsynced: f.guard.NewUnsynced()}, nil
}

// Link implements vfs.FS of dragonboat.
func (f *hostFS) Link(oldname, newname string) error {
	path := f.path(newname)
	_, err := f.change("link", path, func() error { return f.inner.Link(f.path(oldname), path) })
	return err
}

// Remove implements vfs.FS of dragonboat.
func (f *hostFS) Remove(name string) error {
	return f.remove(f.path(name), f.inner.Remove)
}

// RemoveAll implements vfs.FS of dragonboat.
func (f *hostFS) RemoveAll(name string) error {
	path := f.path(name)
	err := f.remove(path, f.inner.RemoveAll)
	f.forget(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // as with os.RemoveAll; not every vfs.FS agrees
	}
	return err
}

// isEmptied reports whether the file of a copy has no data any more. dragonboat empties it again at each start, also on a full disk.
func (f *hostFS) isEmptied(path string) bool {
	info, err := f.inner.Stat(path)
	return err == nil && info.Size() <= emptySnapshotBytes
}

// Rename implements vfs.FS of dragonboat.
func (f *hostFS) Rename(oldname, newname string) (err error) {
	from, to := f.path(oldname), f.path(newname)
	rename := func() (done bool) {
		done, err = f.change("rename", to, func() error { return f.inner.Rename(from, to) })
		if !done && err == nil {
			f.mu.Lock()
			f.renamed[to] = from
			f.mu.Unlock()
		}
		return done
	}
	if !strings.HasSuffix(from, ".shrunk") || f.isEmptied(to) {
		rename()
		return err
	}
	// dragonboat empties the file of a copy also if it has not installed it, as the replica had applied all of it. The log is gone by then.
	if f.flush != nil {
		if err := f.flush(); err != nil {
			f.guard.Fence.Trip(err) // so the file stays
		}
	}
	f.replaceSnapshot(to, rename)
	return err
}

// find returns the old path of a file if the disk had failed before it, or a directory above it, was
// to be renamed.
func (f *hostFS) find(path string) string {
	if !f.failed() {
		return path
	}
	if _, err := f.inner.Stat(path); err == nil {
		return path
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for to, from := range f.renamed {
		if rest, ok := strings.CutPrefix(path, to); ok && (rest == "" || strings.HasPrefix(rest, separator)) {
			return from + rest
		}
	}
	return path
}

// MkdirAll implements vfs.FS of dragonboat.
func (f *hostFS) MkdirAll(dir string, perm os.FileMode) error {
	path := f.path(dir)
	_, err := f.change("mkdir", path, func() error { return f.inner.MkdirAll(path, perm) })
	return err
}

// Lock implements vfs.FS of dragonboat. It fails if this or another process holds the lock.
func (f *hostFS) Lock(name string) (io.Closer, error) {
	path := f.path(name)
	if f.failed() {
		return nil, fmt.Errorf("%w: lock %s: the disk failed", base.ErrUnavailable, path)
	}
	held, err := diskio.Lock(f.inner, path)
	if err != nil {
		if !errors.Is(err, base.ErrInUse) { // dragonboat drops the cause
			f.guard.Fence.Trip(diskio.Typed("lock "+path, err))
		}
		return nil, err
	}
	return &hostFileLock{held: held, fs: f, name: path}, nil
}

// List implements vfs.FS of dragonboat.
func (f *hostFS) List(dir string) ([]string, error) {
	path := f.path(dir)
	var names []string
	err := f.guard.Read(func() (err error) { names, err = f.inner.List(path); return err })
	if err != nil && f.failed() {
		return nil, nil
	}
	return names, f.readError("list", path, err)
}

// Stat implements vfs.FS of dragonboat. After a failure every file exists, and so does a snapshot that was given up.
func (f *hostFS) Stat(name string) (os.FileInfo, error) {
	path := f.path(name)
	var info os.FileInfo
	err := f.guard.Read(func() (err error) { info, err = f.inner.Stat(f.find(path)); return err })
	if err == nil {
		return info, nil
	}
	if f.failed() || f.isSuperseded(path) {
		return (&discardFile{name: path}).Stat()
	}
	return nil, f.readError("stat", path, err)
}

// PathBase implements vfs.FS of dragonboat.
func (f *hostFS) PathBase(path string) string { return f.inner.PathBase(path) }

// PathJoin implements vfs.FS of dragonboat.
func (f *hostFS) PathJoin(elem ...string) string { return f.inner.PathJoin(elem...) }

// PathDir implements vfs.FS of dragonboat.
func (f *hostFS) PathDir(path string) string { return f.inner.PathDir(path) }

// GetDiskUsage implements vfs.FS of dragonboat. Not every file system has it, so an error does not
// fence.
func (f *hostFS) GetDiskUsage(path string) (lni.DiskUsage, error) {
	usage, err := f.inner.GetDiskUsage(f.path(path))
	return lni.DiskUsage(usage), err
}
