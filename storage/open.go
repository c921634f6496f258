package storage

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/readcache"
	"github.com/distributedcache/cache/storage/internal/records"
	"github.com/distributedcache/cache/storage/internal/scancache"
)

// Open opens the store in cfg.Dir, and creates it if it is missing. The error wraps:
//
//   - ErrInUse if another store, in this or another process, has the directory open.
//   - ErrInvalid if Dir has a newer format, a different shard count or node ID, or is not a writable directory.
//   - ErrCorrupt if the directory is corrupt.
//   - ErrNoSpace if the disk is full.
//   - ErrUnavailable if the disk fails.
func Open(cfg Config) (*Store, error) {
	d, err := Claim(cfg)
	if err != nil {
		return nil, err
	}
	return d.Open(d.cfg)
}

// open opens the engine in a locked directory.
func open(cfg Config, lock *diskio.DirLock, ballast *diskio.Ballast) (*Store, error) {
	s := newStore(cfg, ballast)
	s.lock, s.fs.Dir = lock, lock
	id, fresh, err := identify(s.fs, cfg)
	if err != nil {
		return nil, err
	}
	removeStaleImports(cfg)
	s.id = id
	s.cache = newBlockCache(cfg)
	err = s.openEngine(fresh)
	if err == nil && fresh {
		err = errors.Join(s.renewLog(), s.writeIdentity())
	}
	if err == nil {
		err = s.settleShards()
	}
	if err == nil {
		repairIdentity(cfg, ballast)
	}
	if cause := s.fence.Err(); cause != nil {
		err = cause
	}
	if err != nil {
		s.fs.Release()
		s.closeEngine()
		return nil, err
	}
	s.expiries = make([]atomic.Int64, s.id.Shards)
	s.fs.Retry(true)
	s.start()
	return s, nil
}

// readTimeout bounds how long a read waits for a file descriptor. Then its caller gets a
// retryable error.
const readTimeout = time.Second

func newStore(cfg Config, ballast *diskio.Ballast) *Store {
	s := &Store{
		replaceLock: make(chan struct{}, 1),
		cfg:         cfg,
		fence:       diskio.NewFence(),
		ballast:     ballast,
		gate:        newGate(),
		wake:        make(chan struct{}, 1), flushing: make(chan struct{}, 1),
		checkRequests: make(chan chan struct{}),
		stop:          make(chan struct{}),
	}
	guard := diskio.GuardConfig{
		Fence: s.fence, WaitForSpace: true, SpaceInterval: diskPollInterval, OnWait: s.wakeMaintenance,
		Relieve: func(mayWait bool) bool { return !mayWait && s.FreeBallast() }, // use the ballast only while opening and closing
	}
	if cfg.Durability != Volatile { // no timeout for replicas, which must apply committed entries however long that takes
		guard.ReadTimeout = readTimeout
	}
	s.fs = diskio.NewGuardFS(cfg.FS, guard)
	diskFull := func() bool { return s.full.Load() != nil }
	s.fs.Backoff = &diskio.CompactionBackoff{Full: diskFull}
	s.fs.Pace = diskio.NewStorePace(s.written.Load, diskFull)
	s.events = &diskio.EngineLog{Name: "storage engine", Logger: cfg.Logger, Fence: s.fence, Syncs: s.fs.Syncs(), OnChange: s.wakeMaintenance}
	s.open.handles = make(map[handle]struct{})
	s.batches.New = func() any { return newBatch(s) }
	s.pages.New = func() any { return new(records.Page) }
	s.merges.New = func() any { return new(merge) }
	s.lookups.New = func() any { return new(lookup) }
	return s
}

// openEngine opens the engine. fresh is true if the directory has no identity, and requires that the engine holds no data yet.
// The identity is written as the last step of creating a directory.
func (s *Store) openEngine(fresh bool) (err error) {
	opts := engineOptions(s.cfg, s.cache)
	opts.MemTableSize = uint64(s.MemTableBytes())
	s.db, err = s.fs.OpenEngine(diskio.EngineConfig{Root: s.cfg.Dir, Dir: engineDir, Fresh: fresh, Options: opts, Log: s.events})
	if err != nil {
		return err
	}
	s.metrics.Watch(s.db)
	s.huge.Watch(s.db, s.MemTableBytes())
	if err := diskio.KeepPrivate(s.cfg.FS, s.cfg.Dir, s.cfg.FS.PathJoin(s.cfg.Dir, engineDir)); err != nil {
		s.cfg.Logger.Warn("other users may be able to read the data; restrict the directory with chmod 700", "directory", s.cfg.Dir, "error", err)
	}
	return nil
}

// renewLog makes a new engine start its second log. The first log has an older format, in which corruption cannot be told from a
// write torn by a crash (see diskio.CheckLogs).
func (s *Store) renewLog() error {
	if s.cfg.Durability == Volatile {
		return nil
	}
	return s.flush(context.Background())
}

func (s *Store) writeIdentity() error {
	return diskio.Typed("write "+identityFile, writeIdentity(s.fs, s.cfg.Dir, s.id))
}

// start creates the caches, and starts the goroutines that run until the store is closed.
func (s *Store) start() {
	if s.cfg.ReadCacheBytes > 0 {
		s.reads = readcache.New(s.cfg.ReadCacheBytes)
		s.scans = scancache.New(int64(minCacheShare*float64(s.cfg.ReadCacheBytes)), s.runningChanges)
	}
	s.tasks.Go(s.maintain)
	s.tasks.Go(s.reclaim)
	if !s.cfg.inMemory {
		s.tasks.Go(s.runScrubber)
	}
	if s.cfg.OnFence != nil {
		s.tasks.Go(s.notifyFence)
	}
}

// notifyFence calls OnFence if the store is fenced before it is closed.
func (s *Store) notifyFence() {
	select {
	case <-s.fence.Tripped():
	case <-s.stop:
	}
	if err := s.fence.Err(); err != nil {
		s.cfg.OnFence(err)
	}
}

// closeEngine closes the engine, and then the block cache and the seal, which the engine uses.
func (s *Store) closeEngine() (err error) {
	if s.db != nil {
		err = s.closeDB()
	}
	s.cache.Unref()
	return errors.Join(err, s.ioError("close "+diskio.SealFile, s.fs.Seal.Close()))
}

func (s *Store) closeDB() (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "close", &err)
	s.metrics.Wait()
	return s.db.Close()
}
