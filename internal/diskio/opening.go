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
	Root string // the directory of the store, which has the seal
	Dir  string // the directory of the engine in Root
	// Fresh says that there must be no engine yet. Otherwise there must be one: it must not begin
	// anew where its files were lost.
	Fresh    bool
	ReadOnly bool // nothing is written
	// ExciseGaps says that the store may have written to the engine's log during a call of Excise, one call at a time.
	ExciseGaps bool
	Options    *pebble.Options
	Log        *EngineLog
}

// OpenEngine opens the engine of a store. Before that it looks for corruption that the engine would
// take for the torn end of a file. The error is typed. The caller has to look at the fence too.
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
	// The engine waits at the end of opening for compactions that have begun, and one may rewrite
	// hundreds of megabytes. So these are canceled, and begin again afterwards.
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
		return checkChunks(g, dir, 0) // a seal may be that of a former engine
	}
	if err := CheckSeal(g, c.Root, dir); err != nil {
		return err
	}
	return checkLogs(g, c.Root, dir, c.ExciseGaps)
}

// IsUnreadable reports whether the operating system has refused or failed to read a file. That may pass, and says neither
// that the file is absent nor that it is damaged.
func IsUnreadable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist)
}

// AdviceIncomplete ends the error about a directory that lacks files.
const AdviceIncomplete = "if this is a copy, copy the whole directory again, including empty files; " +
	"otherwise restore a backup or, in a cluster, restart the node with an empty directory"

// openError types the error of opening an engine. What is no error of the operating system is
// corruption; the engine does not mark all of it as such.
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

// dropUnfinished removes the marker of a manifest that does not exist. A power failure while an engine
// was created may leave it, as the engine syncs the directory after both, and could not open then.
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
