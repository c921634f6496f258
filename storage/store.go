package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/readcache"
	"github.com/distributedcache/cache/storage/internal/scancache"
)

// Store is the one storage engine of a node. All methods are safe for
// concurrent use.
type Store struct {
	meter atomic.Pointer[putMeter] // see MeterPuts

	cfg     Config
	id      Identity
	fence   *diskio.Fence
	fs      *diskio.GuardFS
	events  *diskio.EngineLog
	cache   *pebble.Cache
	db      *pebble.DB
	metrics diskio.EngineMetrics // of db
	reads   *readcache.Cache     // nil: off
	scans   *scancache.Cache     // nil with reads
	budget  cacheBudget          // of both
	huge    diskio.HugePages     // of db
	lock    *diskio.DirLock
	ballast *diskio.Ballast

	findings diskio.Findings

	// gate is entered by every use of db. Close shuts it and waits.
	gate     *gate
	batches  sync.Pool     // *Batch
	pages    sync.Pool     // *records.Page
	merges   sync.Pool     // *merge
	lookups  sync.Pool     // *lookup
	flushing chan struct{} // capacity 1: the one flush that SyncTo may run
	// applied counts the changes that were applied, flushed is what applied was before the
	// newest flush began that has ended.
	applied, flushed atomic.Uint64
	// rotated is when deletions last began a new memtable; rangeDeleted says that reclaim has yet to flush one.
	rotated      atomic.Pointer[rotation]
	rangeDeleted atomic.Bool
	deletions    atomic.Uint64  // counts the applied batches that delete records
	tombstones   atomic.Int64   // deleted ranges since rotated
	wasted       atomic.Int64   // steps of scans since rotated that a flush would have saved
	idleTables   atomic.Int64   // full memtables that the engine is not flushing, as of the last check
	extraLevels  atomic.Int64   // levels and sublevels above the last one, as of the last check
	scanDebt     atomic.Int64   // see iterator.debt; since the last pass of the collector
	written      atomic.Int64   // bytes of all applied batches
	deadBytes    atomic.Int64   // estimate of the garbage since the last pass of the collector
	expiries     []atomic.Int64 // by shard, see ExpiriesWritten
	gaps         gapIndex
	// replaced remembers the shards that Import replaced.
	replaced replacements

	full  atomic.Pointer[error] // why writes are refused for now; nil: they are not
	pace  pace                  // of writes
	hold  l0Hold
	disk  atomic.Pointer[diskUsage] // result of the last check of the disk
	steps atomic.Int64              // see ScanSteps

	// wake, look and stop steer the goroutines in tasks. A channel that look takes is closed after the next check.
	wake  chan struct{}
	look  chan chan struct{}
	stop  chan struct{}
	tasks sync.WaitGroup

	raising sync.Mutex   // held by RaiseFormat while it writes
	raised  atomic.Int32 // features that were added to the format since the store was opened

	open handles

	closeOnce sync.Once
	closeErr  error

	replaceTurn chan struct{} // has an element while an import replaces a shard, or DropShardIf runs
}

// handles are what Close must close for a caller who did not.
type handles struct {
	sync.Mutex
	handles   map[handle]struct{}
	releasing sync.WaitGroup // those that were taken out and are being closed
}

// handle is an engine object that must be closed before the engine.
type handle interface{ closeHandle() error }

// enter begins a use of db; leave ends it.
func (s *Store) enter() error {
	if !s.gate.Enter() {
		return errClosed()
	}
	if err := s.fence.Err(); err != nil {
		s.gate.Leave()
		return err
	}
	return nil
}

func (s *Store) leave() { s.gate.Leave() }

// Usable returns why the store cannot be used, without entering it.
func (s *Store) Usable() error {
	if s.gate.IsShut() {
		return errClosed()
	}
	return s.fence.Err()
}

// Identity returns what the directory is, with its current format.
func (s *Store) Identity() Identity {
	id := s.id
	id.Format = FormatVersion + s.features()
	return id
}

// Fenced returns a channel that is closed when the engine failed for good.
func (s *Store) Fenced() <-chan struct{} { return s.fence.Tripped() }

// Err returns why the store was fenced, or nil.
func (s *Store) Err() error { return s.fence.Err() }

// Writable returns nil if writes can be accepted now, else an error that
// wraps ErrNoSpace, ErrClosed or the cause of the fence. It costs a few
// atomic loads.
func (s *Store) Writable() error {
	if err := s.Usable(); err != nil {
		return err
	}
	if err := s.full.Load(); err != nil {
		return *err
	}
	return nil
}

// DeletesAllowed is Writable for writes that only remove something: they may use half of the
// reserve, or a full disk could never be emptied.
func (s *Store) DeletesAllowed() error {
	err := s.Writable()
	if disk := s.disk.Load(); errors.Is(err, base.ErrNoSpace) && disk != nil && disk.free > disk.reserve/2 && s.fs.Waiting() == nil {
		return nil
	}
	return err
}

// HasSpaceFor reports whether the disk takes so many bytes that others have decided on, and keeps
// a quarter of the reserve: flushes and compactions need that.
func (s *Store) HasSpaceFor(bytes int64) bool {
	disk := s.disk.Load()
	return disk == nil || disk.free-bytes > disk.reserve/4
}

// Space returns the view of one shard. It is a small value; it needs no
// closing.
func (s *Store) Space(shard base.ShardID) Space { return Space{s: s, shard: shard} }

// ioError turns an error of the engine into a typed one; the cause of a
// fence wins.
func (s *Store) ioError(what string, err error) error {
	if err == nil {
		return nil
	}
	if cause := s.fence.Err(); cause != nil {
		return cause
	}
	return diskio.Typed(what, err)
}

// Flush writes everything in memory to data files and waits for that.
func (s *Store) Flush(ctx context.Context) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if s.isFlushed(s.applied.Load()) {
		return s.fence.Err()
	}
	return s.flush(ctx)
}

// isFlushed reports whether the first so many changes are in data files.
func (s *Store) isFlushed(applied uint64) bool { return s.flushed.Load() >= applied }

func (s *Store) flush(ctx context.Context) (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "flush", &err)
	applied := s.applied.Load()
	done, err := s.db.AsyncFlush()
	if err != nil {
		return s.ioError("flush", err)
	}
	select {
	case <-done:
		if err := s.fence.Err(); err != nil {
			return err
		}
		for old := s.flushed.Load(); old < applied && !s.flushed.CompareAndSwap(old, applied); {
			old = s.flushed.Load()
		}
		return nil
	case <-s.fence.Tripped():
		return s.fence.Err()
	case <-ctx.Done():
		return base.GivenUp(ctx)
	}
}

// nthShard numbers the shards with the node's own space last.
func nthShard(id Identity, i int) base.ShardID {
	if i == id.Shards {
		return NodeShard
	}
	return base.ShardID(i)
}

// spanOf returns the physical keys of a shard.
func spanOf(shard base.ShardID) pebble.KeyRange {
	return pebble.KeyRange{Start: keyenc.AppendShardStart(nil, shard), End: keyenc.AppendShardEnd(nil, shard)}
}

// untilUnusable returns a context that also ends when the store is fenced or
// about to close: long work then leads nowhere, and Close waits for it.
func (s *Store) untilUnusable(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	go func() {
		select {
		case <-s.fence.Tripped():
		case <-s.stop:
		case <-ctx.Done():
		}
		cancel()
	}()
	return ctx, cancel
}

// DropShard deletes everything of a shard; Sync makes that durable.
func (s *Store) DropShard(shard base.ShardID) error {
	start := keyenc.AppendShardStart(nil, shard)
	end := keyenc.AppendShardEnd(nil, shard)
	return s.replacing("drop shard", shard, func() error {
		defer s.rangeDeleted.Store(true)
		return s.db.DeleteRange(start, end, pebble.NoSync)
	})
}

// DropShardIf is DropShard unless wanted says no, which is asked while no import can replace the shard.
func (s *Store) DropShardIf(shard base.ShardID, wanted func() (bool, error)) error {
	s.replaceTurn <- struct{}{}
	defer func() { <-s.replaceTurn }()
	if drop, err := wanted(); err != nil || !drop {
		return err
	}
	return s.DropShard(shard)
}

// HasShard reports whether there is anything of a shard.
func (s *Store) HasShard(shard base.ShardID) (has bool, err error) {
	start, end := keyenc.AppendShardStart(nil, shard), keyenc.AppendShardEnd(nil, shard)
	err = s.iterate(s.db, start, end, func(it *pebble.Iterator) error {
		has = it.First()
		return nil
	})
	return has, err
}

// replacing runs fn, which changes the records of a shard without a batch, and removes the shard from the read
// cache so that no reader sees what was before.
func (s *Store) replacing(what string, shard base.ShardID, fn func() error) (err error) {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, what, &err)
	s.reads.BeginAll()
	defer s.reads.EndAll()
	s.reads.RemoveIf(func(cached base.ShardID, _ base.Key) bool { return cached == shard })
	anyKey := new(gapWrite)
	s.beginWrite(anyKey)
	defer s.gaps.endWrite(anyKey)
	defer s.applied.Add(1) // also if it failed, as it may have done part of it
	if err := fn(); err != nil {
		return s.ioError(what, err)
	}
	return s.fence.Err()
}

// MemTableBytes returns the size of a memtable. For a Volatile store, which holds replicas, it is up to a quarter less than configured.
func (s *Store) MemTableBytes() int64 {
	if s.cfg.Durability == Volatile {
		return diskio.Stagger(s.cfg.MemTableBytes, s.id.NodeID)
	}
	return s.cfg.MemTableBytes
}

// Sizes returns about how many bytes the newest versions of all records take, and how many
// are free on the disk above its reserve: a negative number if the reserve is in use, the
// greatest one if that is unknown.
func (s *Store) Sizes() (live, free int64) {
	if s.enter() != nil {
		return 0, math.MaxInt64
	}
	defer s.leave()
	levels := s.metrics.Read().Levels
	live = levels[len(levels)-1].AggregateSize() // which has each key once
	if disk := s.disk.Load(); disk != nil {
		return live, disk.free - disk.reserve
	}
	return live, math.MaxInt64
}

// DiskSize returns the size of the file system in bytes, or 0 if that is unknown.
func (s *Store) DiskSize() int64 {
	if disk := s.disk.Load(); disk != nil {
		return disk.size
	}
	return 0
}

// Stats describes the engine.
func (s *Store) Stats() base.StorageStats {
	if s.enter() != nil {
		return base.StorageStats{}
	}
	defer s.leave()
	m := s.metrics.Read()
	total := m.Total()
	stats := base.StorageStats{
		DiskBytes:        int64(m.DiskSpaceUsage()),
		MemTableBytes:    int64(m.MemTable.Size),
		BlockCacheBytes:  m.BlockCache.Size,
		BlockCacheHits:   m.BlockCache.Hits,
		BlockCacheMisses: m.BlockCache.Misses,
		WALBytes:         int64(m.WAL.Size),
		Flushes:          m.Flush.Count,
		Compactions:      m.Compact.Count,
		CompactionTime:   m.Compact.Duration,
		CompactionBytes:  int64(total.TableBytesCompacted + total.BlobBytesCompacted),
		CompactionDebt:   int64(m.Compact.EstimatedDebt),
		ReadAmp:          m.ReadAmp(),
		WriteStalls:      s.events.Stalls() + s.pace.Stalls(),
	}
	if disk := s.disk.Load(); disk != nil {
		stats.DiskFreeBytes, stats.DiskSizeBytes, stats.ReserveBytes = disk.free+disk.evictionShare, disk.size, disk.reserve+disk.evictionShare
	}
	s.reads.Stats(&stats)
	s.scans.Stats(&stats)
	return stats
}

// Syncs returns how long the syncs of the store take.
func (s *Store) Syncs() *diskio.Syncs { return s.fs.Syncs() }

// Watchdog returns the watchdog of the whole data directory.
func (s *Store) Watchdog() *diskio.Watchdog { return s.cfg.watchdog }

// Relieve frees some of the space that the store holds for times when others have filled the disk, and
// reports whether there was any. It is for what cannot wait, such as votes.
func (s *Store) Relieve() bool { return s.ballast.GiveUp() }

// StopWaiting makes writes that wait for space fail, now and later, which fences the store. It is for a
// caller that is about to close the store.
func (s *Store) StopWaiting() { s.fs.Retry(false) }

// closeTimeout bounds how long Close waits for the engine of a fenced store.
const closeTimeout = 5 * time.Second

// Close waits for the calls in flight, flushes and releases everything: a
// directory that was closed without an error has an empty log. Snapshots and
// scanners that are still open are closed. Close is idempotent; later calls
// return what the first one did. After it, every call returns ErrClosed.
//
// Closing a fenced store takes bounded time and returns the cause of the
// fence.
func (s *Store) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.close() })
	return s.closeErr
}

func (s *Store) close() error {
	s.StopWaiting()
	close(s.stop) // ends stalls and long work
	s.gate.Shut()
	s.tasks.Wait()
	err := s.fence.Err()
	if err == nil && !s.cfg.inMemory {
		err = s.flush(context.Background())
	}
	s.fs.Release()
	err = cmp.Or(err, s.closeHandles(), s.closeWithin(closeTimeout))
	err = cmp.Or(err, s.fence.Err()) // the very last write may have failed
	s.reads.Close()
	s.scans.Close()
	if err == nil {
		diskio.RemoveOldLogs(s.fs, s.fs.PathJoin(s.cfg.Dir, engineDir))
	}
	return cmp.Or(err, diskio.Typed("unlock", s.lock.Close()))
}

// closeWithin closes the engine. That of a fenced store is left behind if it
// does not close in time: it may have panicked with its locks held.
func (s *Store) closeWithin(patience time.Duration) error {
	if s.fence.Err() == nil {
		return s.closeEngine()
	}
	done := make(chan error, 1)
	go func() { done <- s.closeEngine() }()
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-done: // what it complains about is the fence's doing
		return nil
	case <-timer.C:
		return fmt.Errorf("%w: the storage engine did not close within %v", base.ErrUnavailable, patience)
	}
}

// register adds an open handle, so that Close can close it.
func (s *Store) register(h handle) {
	s.open.Lock()
	defer s.open.Unlock()
	s.open.handles[h] = struct{}{}
}

// release closes a handle unless that was done before.
func (s *Store) release(h handle) error {
	s.open.Lock()
	_, open := s.open.handles[h]
	delete(s.open.handles, h)
	if open {
		s.open.releasing.Add(1) // so that the engine does not close before the handle
	}
	s.open.Unlock()
	if !open {
		return nil
	}
	defer s.open.releasing.Done()
	return s.ioError("close", h.closeHandle())
}

// closeHandles closes the scanners, then the snapshots they read from.
func (s *Store) closeHandles() error {
	s.open.Lock()
	open := s.open.handles
	s.open.handles = nil // no more are registered: the gate is shut
	s.open.Unlock()
	var errs []error
	for _, scanners := range []bool{true, false} {
		for h := range open {
			if _, ok := h.(*Scanner); ok == scanners {
				errs = append(errs, s.ioError("close", h.closeHandle()))
			}
		}
	}
	s.open.releasing.Wait()
	return errors.Join(errs...)
}
