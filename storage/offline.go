package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// Offline is the data directory of a stopped node, opened read-only. Nothing in it is changed except its lock file. It is safe for
// concurrent use.
type Offline struct{ *Snapshot }

// OpenOffline opens the data directory cfg.Dir read-only. The error wraps ErrInvalid if it is not a data directory, ErrInUse if a
// node has it open, and ErrCorrupt if it is corrupt. Corruption inside a data file is detected only when that file is read.
func OpenOffline(cfg Config) (*Offline, error) {
	cfg.ReadCacheBytes, cfg.OnFence = -1, nil
	cfg = cfg.withDefaults()
	id, err := identityOf(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.Dir, err = diskio.Resolve(cfg.FS, cfg.Dir); err != nil {
		return nil, err
	}
	lock, err := diskio.LockDir(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, err
	}
	if err := cfg.openKeys(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", cfg.Dir, err), lock.Close())
	}
	s := newStore(cfg, new(diskio.Ballast))
	s.fs.FS = diskio.ReadOnly(cfg.FS)
	s.id, s.lock = id, lock
	s.cache = newBlockCache(cfg)
	if err = s.openReadOnly(); err == nil {
		_, err = s.noticeSplit()
	}
	if err != nil {
		s.fs.Release()
		return nil, errors.Join(err, s.closeEngine(), lock.Close())
	}
	sn, err := s.NewSnapshot()
	if err != nil {
		return nil, errors.Join(err, (&Offline{&Snapshot{s: s}}).Close())
	}
	return &Offline{sn}, nil
}

// identityOf returns the identity of cfg.Dir, which must be an existing data directory.
func identityOf(cfg Config) (Identity, error) {
	info, err := cfg.FS.Stat(cfg.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Identity{}, fmt.Errorf("%w: %s does not exist", base.ErrInvalid, cfg.Dir)
	case err != nil:
		return Identity{}, diskio.Typed("data directory", err)
	case !info.IsDir():
		return Identity{}, fmt.Errorf("%w: %s is not a directory", base.ErrInvalid, cfg.Dir)
	}
	id, err := readIdentity(cfg.FS, cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return id, cmp.Or(checkPath(cfg.FS, cfg.Dir), fmt.Errorf("%w: %s is not a data directory: it has no %s", base.ErrInvalid, cfg.Dir, identityFile))
	}
	return id, diskio.Typed("read "+identityFile, err)
}

// Identity returns the identity of the directory.
func (o *Offline) Identity() Identity { return o.s.id }

// Path returns the path of the directory, with symbolic links resolved.
func (o *Offline) Path() string { return o.s.cfg.Dir }

// FS returns the file system of the directory.
func (o *Offline) FS() FS { return o.s.cfg.FS }

// HasShard reports whether the directory has any entry of the shard.
func (o *Offline) HasShard(shard base.ShardID) (bool, error) { return o.s.HasShard(shard) }

// ShardBytes returns the approximate size of a shard on disk.
func (o *Offline) ShardBytes(shard base.ShardID) (int64, error) {
	return o.s.shardBytes(shard)
}

// Close closes the engine and unlocks the directory.
func (o *Offline) Close() error {
	o.s.gate.Shut()
	o.s.fs.Release()
	return errors.Join(o.s.closeHandles(), o.s.closeEngine(), diskio.Typed("unlock", o.s.lock.Close()))
}

// CheckSpace returns ErrNoSpace if the disk of cfg.Dir has less than bytes free above its reserve. cfg.Dir need not exist.
func CheckSpace(cfg Config, bytes int64) error {
	cfg = cfg.withDefaults()
	usage, err := cfg.FS.GetDiskUsage(nearestExistingDir(cfg.Dir))
	if err != nil {
		return nil // the free space is unknown, so leave it to the writes to detect a full disk
	}
	if free := int64(min(usage.AvailBytes, 1<<62)) - reserveBytes(cfg, usage); free < bytes {
		return fmt.Errorf("%w: %s has %d MiB free above its reserve, but %d MiB are needed", base.ErrNoSpace, cfg.Dir, max(free, 0)>>20, bytes>>20+1)
	}
	return nil
}
