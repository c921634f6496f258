package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// Offline is the data directory of a node that does not run, open for reading only:
// nothing in it is changed, but for its lock file. It is safe for concurrent use.
type Offline struct{ *Snapshot }

// OpenOffline opens the data directory cfg.Dir as it is. The error wraps ErrInvalid if
// that is none, ErrInUse if a node has it open, ErrCorrupt if it is damaged. Damage
// inside of data files shows when they are read.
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

// identityOf returns what a directory is, which must be one of a node.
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

// Identity returns what the directory is.
func (o *Offline) Identity() Identity { return o.s.id }

// Path returns where the directory is, without symbolic links.
func (o *Offline) Path() string { return o.s.cfg.Dir }

// FS returns what the directory is on.
func (o *Offline) FS() FS { return o.s.cfg.FS }

// HasShard reports whether there is anything of a shard.
func (o *Offline) HasShard(shard base.ShardID) (bool, error) { return o.s.HasShard(shard) }

// ShardBytes returns about how much a shard takes on the disk.
func (o *Offline) ShardBytes(shard base.ShardID) (int64, error) {
	return o.s.shardBytes(shard)
}

// Close ends reading and gives the lock back.
func (o *Offline) Close() error {
	o.s.gate.Shut()
	o.s.fs.Release()
	return errors.Join(o.s.closeHandles(), o.s.closeEngine(), diskio.Typed("unlock", o.s.lock.Close()))
}

// CheckSpace returns ErrNoSpace if the disk of cfg.Dir, which need not exist, has no room for
// so many bytes beside the reserve.
func CheckSpace(cfg Config, bytes int64) error {
	cfg = cfg.withDefaults()
	usage, err := cfg.FS.GetDiskUsage(existing(cfg.Dir))
	if err != nil {
		return nil // not known; a full disk is found when it is
	}
	if free := int64(min(usage.AvailBytes, 1<<62)) - reserveBytes(cfg, usage); free < bytes {
		return fmt.Errorf("%w: %s has %d MiB free above its reserve, but %d MiB are needed", base.ErrNoSpace, cfg.Dir, max(free, 0)>>20, bytes>>20+1)
	}
	return nil
}
