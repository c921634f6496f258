package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/memorylimit"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/base/pathcheck"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/programs/server/apitls"
)

// The preflight finds what would keep the server from starting, and changes nothing. It calls the functions with which a start
// reads the same files. --check prints its findings, can-stop asks for them, and a start that fails logs them. It never vetoes a start.

const (
	// checkTimeout bounds the preflight of --check. It outlasts a key command.
	checkTimeout = 30 * time.Second
	// startCheckTimeout bounds that after a failed start, which is about to exit.
	startCheckTimeout = 2 * time.Second
	// placeTimeout bounds the look at a directory that the server can start without if its disk hangs.
	placeTimeout = 500 * time.Millisecond
)

// findings are the result of a preflight.
type findings struct {
	certain  []error // each start would fail
	doubtful []error // a start by another user, at another time or on the node's own machine may succeed
	notes    []string
}

func (f *findings) add(err error, certain bool) {
	switch {
	case err == nil:
	case certain:
		f.certain = append(f.certain, err)
	default:
		f.doubtful = append(f.doubtful, err)
	}
}

// preflight checks the files of the server and of its cache, and the facts that the data directory stores.
func (c *config) preflight(ctx context.Context) (f findings) {
	if c.recover != "" { // it makes a directory, and starts nothing
		return f
	}
	hasData := readDirIdentity(c.cacheDir()).Shards > 0
	for _, err := range c.checkOwnFiles() {
		ofThisProcess := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EMFILE)
		f.add(err, hasData && !ofThisProcess)
	}
	if c.given.backupRoot || c.backupEvery != 0 {
		f.add(prefixed("--backup-root", checkDirectory(c.backupRoot)), hasData)
	}
	if c.given.logDir {
		f.add(prefixed("--log-dir", checkDirectory(c.logDir)), hasData)
	}
	if c.restore != "" && hasData {
		f.add(fmt.Errorf("%s was %w into %s, which already holds data; to use the existing data, omit --restore", c.restore, errNotRestored, c.dataDir), true)
	}
	opts := c.staticOptions()
	opts.Archive = cache.ArchiveOptions{}
	if dir := archiveurl.Dir(c.archive.url); dir != "" {
		if store, err := cache.DirStore(dir); err == nil { // checkOwnFiles has the error
			opts.Archive = c.archive.options(store)
		}
	}
	opts.Standby = cache.StandbyOptions{}
	if file, err := c.keyToCreate(); file != "" && err == nil {
		opts.Security.Encryption.Keys = nil
		f.notes = append(f.notes, "--key-file "+file+" does not exist; the start will create a new master key there")
	}
	for _, obstacle := range cache.Preflight(ctx, opts) {
		f.add(errors.New(withFlags(strings.TrimPrefix(obstacle.Err.Error(), cache.ErrInvalid.Error()+": "))), obstacle.Certain)
	}
	return f
}

// checkOwnFiles returns the problems of the files that the server opens besides those of the cache.
func (c *config) checkOwnFiles() (problems []error) {
	note := func(err error) {
		if err != nil {
			problems = append(problems, err)
		}
	}
	if c.apiCert != "" && !pathcheck.IsPipe(c.apiCert) && !pathcheck.IsPipe(c.apiKey) {
		note(apitls.Check(c.apiCert, c.apiKey))
	}
	if c.identitiesFile != "" && !pathcheck.IsPipe(c.identitiesFile) {
		note(prefixed("--identities", c.identityOptions().Check()))
	}
	if !pathcheck.IsPipe(c.alertSecret) {
		_, err := c.readAlertSecret()
		note(err)
	}
	if !pathcheck.IsPipe(c.audit.KeySecret) {
		note(c.audit.Check())
	}
	for _, open := range []func() (cache.ObjectStore, error){c.archive.open, c.openStandbySource} {
		store, err := open() // which contacts nobody
		archiveurl.Close(store)
		note(err)
	}
	return problems
}

func prefixed(flag string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", flag, err)
}

// checkDirectory returns an error if a file is in the way of a directory. A disk that hangs keeps a goroutine, so can-stop, which is
// polled, does not call it.
func checkDirectory(path string) error {
	select {
	case err := <-outside.Start(func() error { return pathcheck.Directory(path) }):
		return err
	case <-time.After(placeTimeout):
		return nil
	}
}

// checkRestart is the server's part of can-stop. The cache runs its own preflight.
func (c *config) checkRestart(context.Context) error { return errors.Join(c.checkOwnFiles()...) }

// logObstacles follows a start that has failed at its first obstacle, and logs all of them if there are several.
func (c *config) logObstacles(ctx context.Context, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, startCheckTimeout)
	defer cancel()
	if certain := c.preflight(ctx).certain; len(certain) > 1 {
		for _, err := range certain {
			log.Error("the server cannot start with these settings", "error", archiveurl.Redact(err.Error()))
		}
	}
}

// baseMemoryMB is what a busy server needs besides its caches, and memtablesInUse how many memtables it may hold. See docs/sizing.md.
const baseMemoryMB, memtablesInUse = 128, 5

// resourceWarnings returns the settings that cannot fit into the memory of this machine or container, or into the file descriptors
// of this process.
func (c *config) resourceWarnings() []string {
	return append(c.memoryNotes(memorylimit.Bytes(os.DirFS("/"))), c.descriptorNotes(c.storedBudget())...)
}

// memoryNotes returns the settings that cannot fit into a memory limit, in bytes.
func (c *config) memoryNotes(limit uint64) (notes []string) {
	limitMB := int(min(limit>>20, 1<<30))
	blockCacheMB := cmp.Or(c.blockCacheMB, int(memorylimit.BlockCacheBytes(limit)>>20))
	needed := baseMemoryMB + memtablesInUse*c.memtableMB + blockCacheMB + c.readCacheMB
	if needed > limitMB && !c.cluster.noReplicas {
		notes = append(notes, fmt.Sprintf("the server needs at least %d MiB under load, but its memory limit is %d MiB; "+
			"lower --memtable-mb, --block-cache-mb and --read-cache-mb (see docs/sizing.md)", needed, limitMB))
	}
	if c.requestMemoryMB >= limitMB {
		notes = append(notes, fmt.Sprintf("--request-memory-mb is %d, but the memory limit is %d MiB; large requests can get the server killed", c.requestMemoryMB, limitMB))
	}
	return notes
}
