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
// Pebble expects the process to exit when its log or manifest cannot be written: it panics with locks held, or retries
// forever. GuardFS therefore hides such errors from it. After the first failure nothing reaches the disk, which keeps its state
// as after a power failure. The engine's further writes go to an in-memory file system and succeed, so that the engine can be
// closed cleanly. The store checks the fence before it responds to a call.
type GuardFS struct {
	vfs.FS
	*Guard
	memory *vfs.MemFS
	// Dir is the lock of the directory, which also detects that the directory was replaced. Seal records the syncs of manifests
	// and logs. Both are set before the engine is opened, and either may be nil.
	Dir  *DirLock
	Seal *Seal
	// Backoff, if not nil, aborts compactions on a full disk. It is set before the engine is opened.
	Backoff *CompactionBackoff
	// Pace, if not nil, throttles flushes and compactions. It is set before the engine is opened.
	Pace *TablePace
	// Hold postpones compactions that are not worth their cost yet.
	Hold CompactionHold
	// Unreadable records the data file that the disk most recently failed to read.
	Unreadable Unreadable

	engine  EngineConfig // set by OpenEngine
	opening atomic.Bool  // true during OpenEngine, when compactions are canceled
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

// CheckMoved fences the store if its directory was moved or replaced, because its paths may then lead to another store's files.
func (g *GuardFS) CheckMoved() {
	if err := g.Dir.Moved(); err != nil {
		g.Fence.Trip(err)
	}
}

// open calls fn to open a file for writing. If the disk has failed, it returns an in-memory file instead.
func (g *GuardFS) open(op, name string, category vfs.DiskWriteCategory, fn func() (vfs.File, error)) (vfs.File, error) {
	g.CheckMoved()
	var f vfs.File
	var full error
	if g.Write(op, name, g.backoffOf(category).limitWait(func() (err error) { f, err = fn(); return err }, &full)) {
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

// backoffOf returns the backoff for files of a category, or nil if their writes wait for space without a limit.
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
		// After a disk failure, a compaction is useless and its output would fill the memory. Block it until the store closes.
		<-g.closing.Done()
		return nil, g.Fence.Err()
	}
	return g.open("create", name, category, func() (vfs.File, error) { return g.FS.Create(name, category) })
}

// OpenReadWrite implements vfs.FS.
func (g *GuardFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return g.open("open", name, "", func() (vfs.File, error) { return g.FS.OpenReadWrite(name, category, opts...) })
}

// ReuseForWrite implements vfs.FS. It creates a new file if the old one was removed to free space.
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

// List implements vfs.FS. While the engine is opening, a failure trips the fence and is not returned. If pebble.Open failed
// after its first flush, it would free memory that its goroutines still use, and they would panic.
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

// OpenDir implements vfs.FS. The engine opens a directory in order to sync it, so a failure trips the fence like a failed write.
// A missing directory is only reported to the caller.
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

// Link implements vfs.FS. A failure does not trip the fence, because the caller may copy the file instead.
func (g *GuardFS) Link(oldname, newname string) error {
	if g.Fence.Down() {
		return g.Fence.Err()
	}
	return g.FS.Link(oldname, newname)
}

// MkdirAll implements vfs.FS. It is not retried, because the engine creates directories only while it is opening.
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
