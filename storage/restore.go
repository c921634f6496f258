package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/archive"
)

// RestoreBackup creates a new data directory, cfg.Dir, from the backup in dir. cfg.Dir must be missing or empty. While it reads the
// backup, it checks it as VerifyBackup does. The identity is written last, so the directory opens only if the restore was complete.
// After an error, everything is removed. After a crash, Open rejects the directory until it is removed.
//
// The shard count is that of the backup, and cfg.Shards must be 0 or the same. The node ID is cfg.NodeID, or else that of the backup.
// The restored directory belongs to no cluster. finish, if not nil, can modify the restored store before anything else can open it,
// and must not retain the store. progress may be nil.
func RestoreBackup(ctx context.Context, dir string, cfg Config, finish func(*Store) error, progress func(base.Progress)) error {
	a, err := openToRestore(ctx, dir, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }()
	m := a.Manifest()
	if cfg.Shards != 0 && cfg.Shards != m.Shards {
		return fmt.Errorf("%w: the backup has %d shards, not %d; the shard count cannot be changed", base.ErrInvalid, m.Shards, cfg.Shards)
	}
	cfg.BuildSplittable = m.Splittable && cfg.Shards == 0
	return Build(cfg, m.Node, m.Shards, func(s *Store) error {
		err := s.importBackup(ctx, a, progress)
		if err == nil && finish != nil {
			err = finish(s)
		}
		return err
	})
}

// ConvertBackup is like RestoreBackup, for a different shard count, cfg.Shards. It restores the backup into a temporary store, from
// which convert fills the new store. convert must not retain either store. The temporary store is inside cfg.Dir, because that may be
// the root of the only volume suitable for the data.
func ConvertBackup(ctx context.Context, dir string, cfg Config, convert func(from, into *Store) error) error {
	a, err := openToRestore(ctx, dir, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }()
	m := a.Manifest()
	return Convert(cfg, m.Node, m.Shards, func(from, into *Store) error {
		if err := from.importBackup(ctx, a, nil); err != nil {
			return err
		}
		return convert(from, into)
	})
}

// Convert is Build for cfg.Shards shards. fill also gets an empty temporary store with the given shard count, inside cfg.Dir.
// The new directory gets the newest format that fill marks either store with.
func Convert(cfg Config, node string, shards int, fill func(temporary, into *Store) error) error {
	return Build(cfg, node, cfg.Shards, func(into *Store) error {
		cfg.Dir = into.cfg.FS.PathJoin(into.cfg.Dir, importPrefix+"backup")
		err := Build(cfg, node, shards, func(temporary *Store) error {
			if err := fill(temporary, into); err != nil {
				return err
			}
			return into.MarkFormat(temporary.ClusterFormat())
		})
		return cmp.Or(err, diskio.Typed("restore", into.cfg.FS.RemoveAll(cfg.Dir)))
	})
}

// openToRestore validates cfg, the configuration of the new directory, and opens the backup in dir.
func openToRestore(ctx context.Context, dir string, cfg Config) (*archive.Archive, error) {
	if cfg.Dir == "" {
		return nil, fmt.Errorf("%w: a restore requires a data directory", base.ErrInvalid)
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	a, err := openBackup(ctx, dir, cfg.Keys)
	if err == nil && cfg.Keys != nil && !a.Encrypted() && !cfg.RestoreUnencrypted {
		_ = a.Close()
		return nil, fmt.Errorf("%w: the backup %s is not encrypted, so anyone who can write there could have created it. If you trust it, "+
			"restore with --restore-unencrypted or BackupParts.Unencrypted", base.ErrInvalid, dir)
	}
	return a, err
}

// Build creates a new standalone data directory, cfg.Dir, which must be missing or empty, and calls fill to write its contents. fill
// must not retain the store. The identity is written last. After an error, everything is removed, and after a crash, Open rejects the
// directory until it is removed. The node ID is cfg.NodeID, or node if that is empty. The directory has the format of 0.2.0, unless
// fill calls MarkFormat.
func Build(cfg Config, node string, shards int, fill func(*Store) error) error {
	t, err := newRestoreTarget(cfg, node, shards)
	if err != nil {
		return err
	}
	if err := t.build(fill); err != nil {
		t.remove()
		return err
	}
	return t.lock.Close()
}

// restoreTarget is a data directory that is being built.
type restoreTarget struct {
	cfg     Config
	created bool // the directory did not exist
	lock    *diskio.DirLock
	id      Identity
}

// newRestoreTarget creates the directory or checks that it is empty, and locks it. It then marks the directory as unfinished, with
// a placeholder in the identity file.
func newRestoreTarget(cfg Config, node string, shards int) (*restoreTarget, error) {
	cfg.ReadCacheBytes = -1
	cfg.OnFence = nil
	cfg.building = true
	cfg.Shards = shards
	if cfg.NodeID == "" {
		cfg.NodeID = node
	}
	cfg = cfg.withDefaults()
	t := &restoreTarget{cfg: cfg}
	_, err := cfg.FS.Stat(cfg.Dir)
	t.created = errors.Is(err, fs.ErrNotExist)
	if t.cfg.Dir, err = diskio.Locate(cfg.FS, cfg.Dir); err != nil {
		return nil, err
	}
	// Check before locking, to avoid leaving a lock file in an unrelated directory. Check again under the lock, when no other
	// process can start to fill it.
	if err := t.checkEmpty(); err != nil {
		return nil, err
	}
	if t.lock, err = diskio.LockDir(cfg.FS, t.cfg.Dir); err != nil {
		return nil, err
	}
	if err := t.checkEmpty(); err != nil {
		_ = t.lock.Close()
		return nil, err
	}
	// The placeholder need not be written atomically, because even an empty identity file keeps the directory from being opened.
	err = diskio.WriteFile(cfg.FS, t.path(identityFile), []byte(unfinishedIdentity))
	if err == nil {
		err = diskio.SyncDir(cfg.FS, t.cfg.Dir)
	}
	if err == nil && cfg.Keys != nil {
		err = t.cfg.newKeys(false)
	}
	if err != nil {
		t.remove()
		return nil, diskio.Typed("restore", err)
	}
	t.id = newIdentity(t.cfg)
	t.id.Splittable = cfg.BuildSplittable && shards == 1
	return t, nil
}

func (t *restoreTarget) checkEmpty() error {
	names, err := t.cfg.FS.List(t.cfg.Dir)
	if err != nil {
		return diskio.Typed("restore", err)
	}
	for _, name := range names {
		if !diskio.IsVolumeEntry(name) && name != diskio.LockFile { // an earlier attempt may have left its lock file
			return fmt.Errorf("%w: a restore requires a new or empty directory, but %s contains %.80q", base.ErrInvalid, t.cfg.Dir, name)
		}
	}
	return nil
}

func (t *restoreTarget) path(name string) string { return t.cfg.FS.PathJoin(t.cfg.Dir, name) }

// build fills the directory, and then writes its identity.
func (t *restoreTarget) build(fill func(*Store) error) error {
	s, err := t.open()
	if err != nil {
		return err
	}
	err = fill(s)
	t.id = s.Identity()
	if closeErr := s.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	// Write no second copy, because Open could use it while the placeholder is still in place. The next start creates the copy.
	return diskio.Typed("restore", diskio.ReplaceFile(t.cfg.FS, t.path(identityFile), t.id.Encode()))
}

// open opens a store on a new engine, but writes no identity.
func (t *restoreTarget) open() (*Store, error) {
	s := newStore(t.cfg, new(diskio.Ballast))
	s.id = t.id
	s.lock, s.fs.Dir = new(diskio.DirLock), t.lock // a dummy lock for the store to close, because the restoreTarget releases the real one
	s.cache = newBlockCache(t.cfg)
	if err := s.openEngine(true); err != nil {
		s.fs.Release()
		return nil, errors.Join(err, s.closeEngine())
	}
	s.start()
	return s, nil
}

// remove deletes the files of a failed restore. It deletes the placeholder identity last, so that an interruption cannot leave a
// directory that opens.
func (t *restoreTarget) remove() {
	defer func() { _ = t.lock.Close() }()
	fsys := t.cfg.FS
	if t.lock.Moved() != nil || fsys.RemoveAll(t.path(engineDir)) != nil {
		return // keep the placeholder identity
	}
	names, _ := fsys.List(t.cfg.Dir)
	for _, name := range names {
		if name != identityFile && name != diskio.LockFile && !diskio.IsVolumeEntry(name) {
			_ = fsys.RemoveAll(t.path(name))
		}
	}
	_ = fsys.Remove(t.path(identityFile))
	_ = t.lock.RemoveFile(fsys)
	if t.created {
		_ = fsys.Remove(t.cfg.Dir)
	}
}

// importBackup imports every file of a backup. After a corrupt file, it still verifies the remaining ones, so that the error lists
// all faults.
func (s *Store) importBackup(ctx context.Context, a *archive.Archive, progress func(base.Progress)) error {
	m := a.Manifest()
	if err := s.MarkFormat(Identity{Format: m.DataFormat}.ClusterFormat()); err != nil {
		return err
	}
	var total int64
	for _, f := range m.Files {
		total += f.Bytes
	}
	report := newReport(stageRestore, int64(len(m.Files)), total, progress)
	var fault error // a failure of the new directory, not of the backup
	intact := true
	err := a.Verify(ctx, func(f archive.File, r io.Reader) error {
		if !intact {
			return verifyStream(ctx, &m, f, r)
		}
		info, err := s.Import(ctx, f.Shard, r)
		var target *importError
		switch {
		case errors.As(err, &target):
			fault = err
			return errStopped
		case err == nil:
			err = checkContents(f, info)
		}
		intact = err == nil
		report.add(1, f.Bytes)
		return err
	})
	if fault != nil {
		return fault
	}
	return err
}

// errStopped tells the verification of a backup that the import has failed for another reason.
var errStopped = errors.New("stopped")
