package diskio

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// GuardFS is the file system of an engine. It turns a failed disk into a tripped fence.
//
// Pebble expects that the process ends when its log or manifest cannot be written: it panics with
// locks held, or retries for ever. So it never sees such an error. After the first
// failure nothing reaches the disk, which keeps the state it had, as after a power cut. What the
// engine still writes goes to a file system in memory and succeeds, so that the engine can be
// closed in good order. The store asks the fence before it answers a call.
type GuardFS struct {
	vfs.FS
	*Guard
	memory *vfs.MemFS
	// Dir is the lock of the directory and tells whether that was replaced. Seal records every
	// sync of a manifest. Both are set before the engine is opened; nil: there is none.
	Dir  *DirLock
	Seal *Seal

	opening atomic.Bool // compactions are canceled meanwhile
}

const (
	tableSuffix, blobSuffix = ".sst", ".blob"
	compactionCategory      = "pebble-compaction"
	blobRewriteCategory     = "pebble-blob-file-rewrite"
)

// NewGuardFS returns the guarded file system of a store.
func NewGuardFS(inner vfs.FS, cfg GuardConfig) *GuardFS {
	return &GuardFS{FS: inner, Guard: NewGuard(cfg), memory: vfs.NewMem()}
}

// CheckMoved fences the store if its directory was replaced: its names belong to another store.
func (g *GuardFS) CheckMoved() {
	if err := g.Dir.Moved(); err != nil {
		g.Fence.Trip(err)
	}
}

// open opens a file to be written; on a failed disk, one in memory.
func (g *GuardFS) open(op, name string, category vfs.DiskWriteCategory, fn func() (vfs.File, error)) (vfs.File, error) {
	g.CheckMoved()
	var f vfs.File
	if g.Write(op, name, func() (err error) { f, err = fn(); return err }) {
		return g.wrap(f, name, category), nil
	}
	if err := g.memory.MkdirAll(g.memory.PathDir(name), 0o755); err != nil {
		return nil, err
	}
	return g.memory.Create(name, category)
}

func isCompaction(category vfs.DiskWriteCategory) bool {
	return category == compactionCategory || category == blobRewriteCategory
}

func (g *GuardFS) wrap(f vfs.File, name string, category vfs.DiskWriteCategory) vfs.File {
	return &guardFile{
		File:       f,
		g:          g,
		name:       name,
		table:      strings.HasSuffix(name, tableSuffix) || strings.HasSuffix(name, blobSuffix),
		compaction: isCompaction(category),
		manifest:   g.Seal.Digest(name),
		unsynced:   g.NewUnsynced(),
	}
}

// Create implements vfs.FS.
func (g *GuardFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if isCompaction(category) && g.opening.Load() {
		return nil, fmt.Errorf("%w: opening: %w", base.ErrClosed, pebble.ErrCancelledCompaction)
	}
	if isCompaction(category) && g.Fence.Down() {
		// A compaction after a failure is of no use and would fill the memory.
		<-g.closing.Done()
		return nil, g.Fence.Err()
	}
	return g.open("create", name, category, func() (vfs.File, error) { return g.FS.Create(name, category) })
}

// OpenReadWrite implements vfs.FS.
func (g *GuardFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return g.open("open", name, "", func() (vfs.File, error) { return g.FS.OpenReadWrite(name, category, opts...) })
}

// ReuseForWrite implements vfs.FS. The old file may have been removed to gain space.
func (g *GuardFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return g.open("reuse", newname, "", func() (vfs.File, error) {
		f, err := Reuse(g.FS, oldname, newname, category)
		if errors.Is(err, fs.ErrNotExist) {
			return g.FS.Create(newname, category)
		}
		return f, err
	})
}

// Open implements vfs.FS. Files that are only read are not wrapped.
func (g *GuardFS) Open(name string, opts ...vfs.OpenOption) (f vfs.File, err error) {
	if g.Fence.Down() {
		if f, err := g.memory.Open(name, opts...); err == nil {
			return f, nil
		}
	}
	err = g.Read(func() (err error) { f, err = g.FS.Open(name, opts...); return err })
	return f, err
}

// Stat implements vfs.FS.
func (g *GuardFS) Stat(name string) (vfs.FileInfo, error) {
	if g.Fence.Down() {
		if info, err := g.memory.Stat(name); err == nil {
			return info, nil
		}
	}
	return g.FS.Stat(name)
}

// OpenDir implements vfs.FS. The directory is wrapped because it is synced.
func (g *GuardFS) OpenDir(name string) (f vfs.File, err error) {
	if err := g.Read(func() (err error) { f, err = g.FS.OpenDir(name); return err }); err != nil {
		return nil, err
	}
	return g.wrap(f, name, ""), nil
}

// Remove implements vfs.FS. A file that cannot be removed costs space, not safety, so a failure
// does not fence.
func (g *GuardFS) Remove(name string) error {
	g.CheckMoved()
	if g.Fence.Down() {
		_ = g.memory.Remove(name)
		return nil
	}
	return g.FS.Remove(name)
}

// RemoveAll implements vfs.FS.
func (g *GuardFS) RemoveAll(name string) error {
	if g.Fence.Down() {
		_ = g.memory.RemoveAll(name)
		return nil
	}
	return g.FS.RemoveAll(name)
}

// Rename implements vfs.FS.
func (g *GuardFS) Rename(oldname, newname string) error {
	g.CheckMoved()
	if !g.Write("rename", newname, func() error { return g.FS.Rename(oldname, newname) }) {
		_ = g.memory.Rename(oldname, newname)
	}
	return nil
}

// Link implements vfs.FS. Its errors are left to the caller, who may copy instead.
func (g *GuardFS) Link(oldname, newname string) error {
	if g.Fence.Down() {
		return g.Fence.Err()
	}
	return g.FS.Link(oldname, newname)
}

// MkdirAll implements vfs.FS. Directories are only made while opening.
func (g *GuardFS) MkdirAll(dir string, perm os.FileMode) error {
	if g.Fence.Down() {
		return g.memory.MkdirAll(dir, perm)
	}
	return g.FS.MkdirAll(dir, perm)
}

// Lock implements vfs.FS.
func (g *GuardFS) Lock(name string) (io.Closer, error) { return Lock(g.FS, name) }

// Unwrap implements vfs.FS.
func (g *GuardFS) Unwrap() vfs.FS { return g.FS }

// guardFile is a file of GuardFS that can be written.
type guardFile struct {
	vfs.File
	g    *GuardFS
	name string
	// table says that this is a data file, compaction that a compaction writes it. A data file
	// that was half written at the failure gets errors, so that the engine writes it anew, to
	// memory. All other files get success.
	table, compaction bool
	manifest          *ManifestDigest // nil: not a manifest
	// unsynced is what was written of a file that is no table. size is where Write goes on.
	unsynced Unsynced
	size     int64
}

// afterFailure is the result of every operation after the disk has failed.
func (f *guardFile) afterFailure() error {
	if f.table {
		return f.g.Fence.Err()
	}
	return nil
}

// Write implements vfs.File.
func (f *guardFile) Write(p []byte) (int, error) {
	f.manifest.Add(p)
	if !f.table {
		f.unsynced.Wrote(p, f.size)
	}
	f.size += int64(len(p))
	return f.write(p, func(done int) (int, error) { return f.File.Write(p[done:]) })
}

// WriteAt implements vfs.File.
func (f *guardFile) WriteAt(p []byte, off int64) (int, error) {
	if !f.table {
		f.unsynced.Wrote(p, off)
	}
	return f.write(p, func(done int) (int, error) { return f.File.WriteAt(p[done:], off+int64(done)) })
}

func (f *guardFile) write(p []byte, rest func(done int) (int, error)) (int, error) {
	if f.compaction && f.g.closing.Err() != nil {
		return 0, fmt.Errorf("%w: compaction", base.ErrClosed) // Close does not wait for compactions
	}
	done := 0
	ok := f.g.Write("write", f.name, func() error {
		n, err := f.g.syncs.Write(func() (int, error) { return rest(done) })
		done += n
		f.g.spend(n)
		return err
	})
	if err := f.afterFailure(); !ok && err != nil {
		return done, err
	}
	return len(p), nil
}

// sync syncs the file, and then records the length of a manifest in the seal before the engine
// may go on. A failure fences, but for a data file that finds no space: the engine writes it anew.
func (f *guardFile) sync(fn func() error) error {
	if f.table && f.g.WaitForSpace && f.g.retries.Load() {
		return f.syncTable(fn)
	}
	ok := f.g.Sync(f.name, fn, func() error { return f.unsynced.Rewrite(f.File.WriteAt) })
	if ok && f.manifest != nil {
		seal := func() error { return f.g.Seal.Write(f.manifest) }
		ok = f.g.Write("seal", f.name, seal) && f.g.Sync(f.name, f.g.Seal.Sync, seal)
	}
	if ok {
		return nil
	}
	return f.afterFailure()
}

func (f *guardFile) syncTable(fn func() error) (full error) {
	ok := f.g.Sync(f.name, func() error {
		err := fn()
		if IsNoSpace(err) {
			full = err
			return nil
		}
		return err
	}, nil)
	if !ok {
		return f.afterFailure()
	}
	if full != nil { // the engine begins again at once
		Pause(f.g.SpaceInterval, f.g.closing.Done(), f.g.Fence.Tripped())
	}
	return full
}

// synced forgets what is durable now.
func (f *guardFile) synced(err error) error {
	if err == nil {
		f.unsynced.Synced()
	}
	return err
}

// Sync implements vfs.File.
func (f *guardFile) Sync() error { return f.synced(f.sync(f.File.Sync)) }

// SyncData implements vfs.File.
func (f *guardFile) SyncData() error { return f.synced(f.sync(f.File.SyncData)) }

// SyncTo implements vfs.File.
func (f *guardFile) SyncTo(length int64) (full bool, err error) {
	err = f.sync(func() (err error) { full, err = f.File.SyncTo(length); return err })
	if full {
		err = f.synced(err)
	}
	return full, err
}

// preallocateShare is how much free space there must be to preallocate a part of it. The engine asks for the
// whole size of each log, and several logs that are nearly empty would fill a small disk, or the reserve.
const preallocateShare = 16

// Preallocate implements vfs.File. It is only advice to the file system.
func (f *guardFile) Preallocate(offset, length int64) error {
	if f.g.Fence.Down() {
		return nil
	}
	if usage, err := f.g.GetDiskUsage(f.g.PathDir(f.name)); err != nil || usage.AvailBytes/preallocateShare >= uint64(length) {
		_ = f.File.Preallocate(offset, length)
	}
	return nil
}

// Close implements vfs.File.
func (f *guardFile) Close() error {
	if err := f.File.Close(); err != nil {
		f.g.check("close", f.name, err)
		return f.afterFailure()
	}
	return nil
}
