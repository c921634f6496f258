package diskio

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// EngineConfig says how GuardFS.OpenEngine opens an engine.
type EngineConfig struct {
	Root string // the store's directory, which contains the seal
	Dir  string // the engine's directory, relative to Root
	// Fresh requires that no engine exists yet. Otherwise an engine must exist, so that lost files never result in a new, empty
	// store.
	Fresh    bool
	ReadOnly bool // nothing is written
	// ExciseGaps says that the store may have written to the engine's log during a call of Excise, one call at a time.
	ExciseGaps bool
	Options    *pebble.Options
	Log        *EngineLog
}

// OpenEngine opens the engine of a store. It first checks for corruption that the engine would mistake for a write torn by a
// crash. The error wraps a sentinel error. The caller must also check the fence, because GuardFS hides disk failures.
func (g *GuardFS) OpenEngine(c EngineConfig) (db *pebble.DB, err error) {
	defer RecoverPanic(c.Log.Logger, "open", &err)
	dir := g.PathJoin(c.Root, c.Dir)
	if err := g.prepare(c, dir); err != nil {
		return nil, err
	}
	g.engine = c
	opts := c.Options
	opts.FS, opts.Logger, opts.EventListener = g, c.Log, c.Log.Listener()
	opts.Experimental.CompactionScheduler = &compactionScheduler{fenced: g.Fence.Tripped(), backoff: g.Backoff, hold: &g.Hold}
	c.Log.closing = g.closing.Done()
	opts.ReadOnly, opts.ErrorIfNotExists, opts.ErrorIfNotPristine = c.ReadOnly, !c.Fresh, c.Fresh
	if c.ReadOnly {
		db, err = pebble.Open(dir, opts)
		return db, openError(c.Log.Name, err)
	}
	if g.Seal, err = openSeal(g.FS, c); err != nil {
		return nil, Typed("open "+SealFile, err)
	}
	// pebble.Open waits for running compactions before it returns, and one may rewrite hundreds of megabytes. So compactions
	// are canceled while the engine opens, and restart afterwards.
	g.opening.Store(true)
	defer g.opening.Store(false)
	opts.FS = OrderMarkers(g)
	if db, err = pebble.Open(dir, opts); err == nil {
		g.forgetLogs()
	}
	if IsNoSpace(g.Fence.Err()) {
		g.orphans.remove(g.FS)
	}
	return db, openError(c.Log.Name, err)
}

// prepare checks the manifest and the logs of an engine that is about to open.
func (g *GuardFS) prepare(c EngineConfig, dir string) error {
	if c.Fresh {
		if err := dropUnfinished(g, dir); err != nil {
			return Typed("create "+dir, err)
		}
		return checkChunks(g, dir, 0) // ignore the seal, which may be left from an earlier engine
	}
	if err := CheckSeal(g, c.Root, dir); err != nil {
		return err
	}
	return checkLogs(g, c.Root, dir, c.ExciseGaps)
}

// IsUnreadable reports whether err means that the operating system refused or failed to read a file. Such an error may be
// temporary, and does not show that the file is missing or corrupt.
func IsUnreadable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist)
}

// AdviceIncomplete is appended to errors about a data directory with missing files.
const AdviceIncomplete = "if this is a copy, copy the whole directory again, including empty files; " +
	"otherwise restore a backup or, in a cluster, restart the node with an empty directory"

// openError wraps an error from opening an engine in the matching sentinel error. An unrecognized error that does not come from
// the operating system counts as corruption, because the engine does not mark all corruption as such.
func openError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, base.ErrInUse), errors.Is(err, base.ErrInvalid):
		return err
	case errors.Is(err, pebble.ErrDBDoesNotExist), errors.Is(err, pebble.ErrDBNotPristine):
		return fmt.Errorf("%w: files of the %s are missing (%w); %s", base.ErrCorrupt, name, err, AdviceIncomplete)
	case IsUnreadable(err):
		return Typed("open the "+name, err)
	case strings.Contains(err.Error(), "unknown format major version"):
		return fmt.Errorf("%w: the files of the %s were written by a newer version: %w", base.ErrInvalid, name, err)
	}
	return fmt.Errorf("%w: open the %s: %w", base.ErrCorrupt, name, err)
}

// dropUnfinished removes the manifest marker if the directory has no manifest. A power failure during the creation of an engine
// can leave such a marker, because the engine syncs the directory only after creating both files. The engine would then fail to open.
func dropUnfinished(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasPrefix(name, "MANIFEST-") {
			return nil
		}
	}
	for _, name := range names {
		if strings.HasPrefix(name, "marker.manifest.") {
			if err := fsys.Remove(fsys.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}
