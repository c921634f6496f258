package diskio

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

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
	// Dir is the lock of the directory and tells whether that was replaced. Seal records the
	// syncs of manifests and logs. Both are set before the engine is opened; nil: there is none.
	Dir  *DirLock
	Seal *Seal
	// Backoff is set before the engine is opened, or nil.
	Backoff *CompactionBackoff
	// Pace is set before the engine is opened, or nil.
	Pace *TablePace
	// Hold postpones compactions that are not worth their cost yet.
	Hold CompactionHold
	// Unreadable hears of the errors with which data files are read.
	Unreadable Unreadable

	engine  EngineConfig // set by OpenEngine
	opening atomic.Bool  // compactions are canceled meanwhile
	orphans orphans
	buffers sync.Pool // of *bufio.Writer, for tables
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
	var full error
	if g.Write(op, name, g.backoffOf(category).limit(func() (err error) { f, err = fn(); return err }, &full)) {
		if full != nil {
			return nil, full
		}
		if g.opening.Load() {
			g.orphans.note(name)
		}
		return g.wrap(f, name, category), nil
	}
	if err := g.memory.MkdirAll(g.memory.PathDir(name), 0o755); err != nil {
		return nil, err
	}
	return g.memory.Create(name, category)
}

func isTable(name string) bool {
	return strings.HasSuffix(name, tableSuffix) || strings.HasSuffix(name, blobSuffix)
}

func isCompaction(category vfs.DiskWriteCategory) bool {
	return category == compactionCategory || category == blobRewriteCategory
}

// backoffOf returns the back-off of the files of a category; nil if these wait for space.
func (g *GuardFS) backoffOf(category vfs.DiskWriteCategory) *CompactionBackoff {
	if isCompaction(category) {
		return g.Backoff
	}
	return nil
}

func (g *GuardFS) wrap(f vfs.File, name string, category vfs.DiskWriteCategory) vfs.File {
	return &guardFile{
		File:       f,
		g:          g,
		name:       name,
		table:      isTable(name),
		compaction: isCompaction(category),
		backoff:    g.backoffOf(category),
		job:        g.Pace.beginTable(category),
		pieceBegan: time.Now(),
		manifest:   g.Seal.beginManifest(name),
		log:        g.Seal.beginLog(name),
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

// Open implements vfs.FS. Errors of reads are returned, and do not fence.
func (g *GuardFS) Open(name string, opts ...vfs.OpenOption) (f vfs.File, err error) {
	if g.Fence.Down() {
		if f, err := g.memory.Open(name, opts...); err == nil {
			return f, nil
		}
	}
	err = g.Read(func() (err error) { f, err = g.FS.Open(name, opts...); return err })
	if !isTable(name) {
		return f, err
	}
	if err == nil {
		f, err = g.finishedTable(f, name)
	}
	g.Unreadable.Note(name, err)
	return f, err
}

// List implements vfs.FS. While the engine opens, a failure fences and is not returned: an engine that gives up after its
// first flush frees memory that its goroutines still use, and these panic.
func (g *GuardFS) List(dir string) ([]string, error) {
	names, err := g.FS.List(dir)
	if g.opening.Load() && IsUnreadable(err) {
		g.check("list", dir, err)
		return nil, nil
	}
	return names, err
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

// OpenDir implements vfs.FS. A directory is opened to be synced, so that counts as a write, unless the directory is missing.
func (g *GuardFS) OpenDir(name string) (f vfs.File, missing error) {
	opened := g.Write("open", name, func() (err error) {
		if f, err = g.FS.OpenDir(name); errors.Is(err, fs.ErrNotExist) {
			missing, err = err, nil
		}
		return err
	})
	switch {
	case missing != nil:
		return nil, missing
	case !opened:
		return g.memory.OpenDir("/")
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
