package storage

import (
	"errors"
	"io/fs"

	"github.com/distributedcache/cache/internal/diskio"
)

// Directory is a data directory that is locked, but whose store is not open yet. It lets a node read and write its small files,
// for example to find out which cluster it belongs to, before it opens the store.
type Directory struct {
	Files
	cfg     Config
	lock    *diskio.DirLock
	ballast *diskio.Ballast
}

// Claim locks a data directory, which it creates if it is missing. The errors are
// those of Open. Release or Open must be called.
func Claim(cfg Config) (*Directory, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	dir, err := diskio.Locate(cfg.FS, cfg.Dir)
	if err == nil {
		err = checkPath(cfg.FS, dir) // check first, because locking creates a file in the directory
	}
	if err != nil {
		return nil, err
	}
	cfg.Dir = dir
	lock, err := diskio.LockDir(cfg.FS, dir)
	if err != nil {
		return nil, err
	}
	if err := checkComplete(cfg.FS, dir); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := diskio.SyncExistingDirs(cfg.FS, dir, cfg.FS.PathJoin(dir, filesDir)); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	cfg.watchdog = new(diskio.Watchdog)
	cfg.FS = diskio.ZeroAhead(cfg.watchdog.FS(lock.FS(cfg.FS)))
	d := &Directory{lock: lock, ballast: newBallast(cfg)}
	if err := d.ballast.Relieve(func() error { d.cfg = cfg; return d.cfg.encrypt() }); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	d.Files = Files{d.cfg.FS, d.cfg.Dir, d.ballast, cfg.kept}
	return d, nil
}

// Path returns the absolute path of the directory.
func (d *Directory) Path() string { return d.cfg.Dir }

// FS returns the file system of the directory.
func (d *Directory) FS() FS { return d.cfg.FS }

// Identity returns the identity of the directory. found is false for a new directory.
func (d *Directory) Identity() (id Identity, found bool, err error) {
	id, err = readIdentity(d.cfg.FS, d.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, false, nil
	}
	if err != nil {
		return Identity{}, false, diskio.Typed("read "+identityFile, err)
	}
	return id, true, nil
}

// Open opens the store in the directory, and passes the lock to the store. If it fails, it releases the directory. The fields Dir
// and FS of cfg are ignored.
func (d *Directory) Open(cfg Config) (*Store, error) {
	err := cfg.validate()
	if err == nil {
		cfg = cfg.withDefaults()
		cfg.Dir, cfg.FS, cfg.keys, cfg.watchdog, cfg.kept = d.cfg.Dir, d.cfg.FS, d.cfg.keys, d.cfg.watchdog, d.cfg.kept
		var s *Store
		if s, err = open(cfg, d.lock, d.ballast); err == nil {
			return s, nil
		}
	}
	d.Release()
	return nil, err
}

// Release unlocks the directory.
func (d *Directory) Release() { _ = d.lock.Close() }
