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

// The files that dragonboat keeps in its root directory. statusFile and idFile are its "flag files", which record its
// configuration and ID. Any other name in the root is the directory that dragonboat names after the host.
const (
	statusFile = "dragonboat.ds"
	idFile     = "NODEHOST.ID"
	lockFile   = "LOCK"
	tmpSuffix  = ".tmp"
)

// writeCategory labels these writes in the statistics of the engine.
const writeCategory = vfs.DiskWriteCategory("replication-host")

// hostFS is the file system for the files that dragonboat keeps outside the log: flag files and snapshots. It puts them on the
// file system of the store, and changes five things:
//
//   - dragonboat puts the hostname into its paths and into a flag file, so a renamed machine would
//     start empty. hostFS uses a fixed name in the paths, and removes the name from the flag file.
//   - dragonboat writes flag files in place, and cannot start after a crash during such a write.
//     hostFS replaces them atomically.
//   - dragonboat panics on most I/O errors. Here the first error trips the fence, and later changes are
//     discarded but reported as successful. Stat then claims that every file exists, so dragonboat gives
//     up by itself: it treats a snapshot as outdated, and a starting replica as removed
//     (dragonboat.ErrReplicaRemoved). Read errors are returned, and dragonboat does panic on them.
//   - dragonboat terminates the process when it reads a corrupt snapshot. Here the read returns an error.
//   - A full disk does not fence the node. A snapshot that runs out of space is abandoned (noroom.go), and
//     other changes, which are small, wait for space.
//
// Its methods may be called concurrently, but the methods of a single file may not.
type hostFS struct {
	inner vfs.FS
	root  string
	guard *diskio.Guard
	flush func() error // makes durable what the state machines have applied; may be nil

	// These fields serve to free old snapshot files in steps; see freeing.go. hold is holdOnDisk, except in tests. freeing tracks
	// the goroutines that do the work. They stop when closing is closed, which may be nil.
	hold    func(fsys vfs.FS, path string) (_ heldFile, size int64)
	closing <-chan struct{}
	freeing sync.WaitGroup

	mu        sync.Mutex        // protects what follows
	renamed   map[string]string // new name -> old name, for the renames that were discarded
	abandoned map[string]bool   // the temporary directories of the snapshots that were abandoned for lack of space
}

var _ lni.FS = (*hostFS)(nil)

// spaceInterval is the pause between two tries on a full disk.
const spaceInterval = time.Second

// exhaustedTimeout bounds how long an operation is retried while the process is out of file descriptors or memory.
// Closing the node cannot stop the retries, since dragonboat waits for the operations first.
const exhaustedTimeout = time.Minute

// newHostFS returns the file system that dragonboat is given as Expert.FS. root is the NodeHostDir, which nothing else may
// use; WALDir must be empty. Every I/O error trips fence, except fs.ErrNotExist and fs.ErrExist.
func newHostFS(inner vfs.FS, root string, fence *diskio.Fence) *hostFS {
	root = filepath.Clean(root)
	if abs, err := filepath.Abs(root); err == nil {
		root = abs // as dragonboat does
	}
	guard := diskio.NewGuard(diskio.GuardConfig{
		Fence: fence, WaitForSpace: true, SpaceInterval: spaceInterval, WriteTimeout: exhaustedTimeout, ReadTimeout: exhaustedTimeout,
	})
	guard.Retry(true)
	return &hostFS{inner: inner, root: slashed(inner, root), guard: guard, hold: holdOnDisk, renamed: map[string]string{}, abandoned: map[string]bool{}}
}

// failed reports whether the disk, or anything else of the node, has failed.
func (f *hostFS) failed() bool { return f.guard.Fence.Down() }

// path translates a path from dragonboat to the real path, in which hostDir replaces the hostname.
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

// separator is the separator in all paths that hostFS.path returns, even on Windows.
const separator = "/"

// slashed cleans a path from dragonboat and converts it to forward slashes. For an in-memory file system, which knows no Windows
// drives, it also removes the drive letter.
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

// existenceError returns a PathError if err is one of the two errors that dragonboat handles, fs.ErrNotExist and fs.ErrExist. For any
// other error it returns nil.
func existenceError(op, path string, err error) error {
	for _, want := range []error{fs.ErrNotExist, fs.ErrExist} {
		if errors.Is(err, want) {
			return &fs.PathError{Op: op, Path: path, Err: want}
		}
	}
	return nil
}

// change runs a retryable operation that modifies the disk. It returns only fs.ErrNotExist and fs.ErrExist; other errors trip the
// fence. done reports whether the disk was modified.
func (f *hostFS) change(op, path string, fn func() error) (done bool, err error) {
	return f.guarded(f.guard.Write, op, path, fn)
}

// guarded implements change. run is the method of the guard that runs fn: Write, Sync, or Once if fn must not be retried.
func (f *hostFS) guarded(run func(op, name string, fn func() error) bool, op, path string, fn func() error) (done bool, want error) {
	snapshot := unfinishedSnapshot(path)
	if f.isAbandoned(snapshot) {
		return false, nil
	}
	noRoom := false
	done = run(op, path, func() error {
		err := fn()
		if want = existenceError(op, path, err); want != nil {
			return nil
		}
		if noRoom = snapshot != "" && diskio.IsNoSpace(err); noRoom {
			return nil
		}
		return err
	})
	if noRoom {
		f.abandon(snapshot)
	}
	return done && want == nil && !noRoom, want
}

// readError returns the error of a read-only operation. Any error but fs.ErrNotExist and fs.ErrExist also fences the node.
func (f *hostFS) readError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	if want := existenceError(op, path, err); want != nil {
		return want
	}
	f.guard.Once(op, path, func() error { return err })
	return err
}

// closed handles the result of closing a file or a lock: an error fences the node.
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
	// Like Pebble's Create, this replaces an existing file instead of truncating it. Create itself cannot be used, because it only
	// supports appending, and dragonboat also writes at offsets.
	return f.writable("create", path, func() (vfs.File, error) {
		if err := f.inner.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		return f.inner.OpenReadWrite(path, writeCategory)
	})
}

// writable opens a file for writing. If the node has failed, it returns a file that discards all writes.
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

// isShrunk reports whether a received snapshot file has already been shrunk to an empty one. dragonboat shrinks it again at
// each start, even on a full disk.
func (f *hostFS) isShrunk(path string) bool {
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
	if !strings.HasSuffix(from, ".shrunk") || f.isShrunk(to) {
		rename()
		return err
	}
	// dragonboat is replacing a received snapshot by an empty file. It does so even without installing the snapshot, if the replica
	// had already applied all of its entries. Those entries are gone from the log by now, so their effects must be flushed first.
	if f.flush != nil {
		if err := f.flush(); err != nil {
			f.guard.Fence.Trip(err) // the rename is then discarded, so the file stays
		}
	}
	f.replaceSnapshot(to, rename)
	return err
}

// find returns where a file really is. That is its old path if the node failed before the file, or a directory above it, could
// be renamed.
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

// Stat implements vfs.FS of dragonboat. Once the node has failed, it claims that every file exists. It claims the same for the
// final directory of an abandoned snapshot (noroom.go).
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
