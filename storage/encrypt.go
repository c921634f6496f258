package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// openKeys loads the data keys of the directory, if it has any, and replaces cfg.FS with an encrypting file system. The directory
// must be locked.
func (cfg *Config) openKeys() error {
	if cfg.inMemory {
		return nil
	}
	keys, err := cryptfs.Load(cfg.FS, cfg.Dir, cfg.Keys)
	if err != nil {
		return err
	}
	if keys == nil {
		if id, err := readIdentity(cfg.FS, cfg.Dir); err == nil && id.Has(formatKeys) {
			return fmt.Errorf("%w: the data directory is encrypted and has no %s", base.ErrCorrupt, cryptfs.KeysFile)
		}
		return nil
	}
	cfg.keys, cfg.FS = keys, keys.FS()
	return nil
}

// encrypt is like openKeys, and also turns encryption on if the config has a key provider. The existing files of an unencrypted
// directory are encrypted as they are rewritten.
func (cfg *Config) encrypt() error {
	if err := cfg.openKeys(); err != nil || cfg.inMemory || cfg.keys == nil && cfg.Keys == nil {
		return err
	}
	id, err := readIdentity(cfg.FS, cfg.Dir)
	exists := !errors.Is(err, fs.ErrNotExist)
	if err == nil {
		err = id.Fits(cfg.NodeID, cfg.Shards)
	}
	if err != nil && exists {
		return diskio.Typed("read "+identityFile, err)
	}
	if cfg.keys == nil {
		plain, err := cfg.hasFiles()
		if err == nil {
			err = cfg.newKeys(plain)
		}
		if err != nil || cfg.keys == nil {
			return err
		}
	}
	if exists && !id.Has(formatKeys) { // older releases reject the directory from this point on
		id.Format += formatKeys
		if err := writeIdentity(cfg.FS, cfg.Dir, id); err != nil {
			return diskio.Typed("write "+identityFile, err)
		}
	}
	return cfg.keys.FinishRotation(cfg.Keys)
}

// hasFiles reports whether the directory contains any files of a node other than the lock, the ballast and leftovers of KEYS.
// Even a directory without an identity may have some, if its creation was interrupted.
func (cfg *Config) hasFiles() (bool, error) {
	names, err := cfg.FS.List(cfg.Dir)
	for _, name := range names {
		if name != diskio.LockFile && name != diskio.BallastDir && !strings.HasPrefix(name, cryptfs.KeysFile+".") && !diskio.IsForeign(name) {
			return true, nil
		}
	}
	return false, diskio.Typed("data directory", err)
}

// newKeys creates the first data key of a directory. plain is whether the directory contains unencrypted files.
func (cfg *Config) newKeys(plain bool) (err error) {
	if cfg.keys, err = cryptfs.Create(cfg.FS, cfg.Dir, cfg.Keys, plain); cfg.keys != nil {
		cfg.FS = cfg.keys.FS()
	}
	return err
}

// RotateKeys creates a new data key, wraps all data keys with p, and re-encrypts the data files that use an older key, including
// those of the Raft log. Logs, manifests and other small files are re-encrypted when the directory is next opened. Reads and writes
// continue during the rotation.
func (s *Store) RotateKeys(ctx context.Context, p cryptfs.Provider, progress func(base.Progress)) error {
	s.fs.CheckMoved()
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if s.cfg.keys == nil {
		return errNoKeys()
	}
	ctx, cancel := s.untilUnusable(ctx)
	defer cancel()
	s.recheckDisk(ctx)
	before := func(bytes int64) error { return cmp.Or(s.Writable(), s.checkRoomForCopy(bytes)) }
	return s.cfg.keys.Rotate(ctx, p, before, progress)
}

// checkRoomForCopy returns an error if a copy of a data file of this size would use part of the disk reserve.
func (s *Store) checkRoomForCopy(bytes int64) error {
	if disk := s.disk.Load(); disk != nil && disk.free-bytes < disk.reserve {
		return fmt.Errorf("%w: rotation copies each data file, and the largest remaining one is %d MiB, but only %d MiB are free above the reserve; "+
			"free up space and rotate again",
			base.ErrNoSpace, bytes>>20+1, max(disk.free-disk.reserve, 0)>>20)
	}
	return nil
}

// Keys returns the data keys, and how much is encrypted with each.
func (s *Store) Keys() ([]cryptfs.KeyInfo, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	if s.cfg.keys == nil {
		return nil, errNoKeys()
	}
	return s.cfg.keys.Info()
}

// WatchMasterKey is cryptfs.Keys.Watch. It returns at once if the directory is not encrypted, and may outlive the store.
func (s *Store) WatchMasterKey(ctx context.Context, p cryptfs.Provider, report func(error)) {
	if s.cfg.keys != nil {
		s.cfg.keys.Watch(ctx, p, report)
	}
}

func errNoKeys() error {
	return fmt.Errorf("%w: the data directory is not encrypted; open it with a key provider first", base.ErrInvalid)
}
