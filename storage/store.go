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
	reads   *readcache.Cache     // nil if caching is off
	scans   *scancache.Cache     // nil if caching is off
	budget  cacheBudget          // divides the memory between reads and scans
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
	flushing chan struct{} // a semaphore, held during the flush that SyncTo runs
	// applied counts the applied batches and shard replacements. flushed is the value that applied had at the start of the latest
	// completed flush.
	applied, flushed atomic.Uint64
	// rotated is when rotateMemTable last started a new memtable. rangeDeleted is true if reclaim has yet to flush a range deletion.
	rotated      atomic.Pointer[rotation]
	rangeDeleted atomic.Bool
	deletions    atomic.Uint64  // counts the applied batches that delete records
	tombstones   atomic.Int64   // range deletions since the last rotation
	wasted       atomic.Int64   // iterator steps since the last rotation that a flush would have saved
	idleTables   atomic.Int64   // full memtables that the engine is not flushing, as of the last check
	extraLevels  atomic.Int64   // levels and sublevels above the last one, as of the last check
	scanDebt     atomic.Int64   // the sum of iterator.debt since the last pass of garbage collection
	written      atomic.Int64   // bytes of all applied batches
	deadBytes    atomic.Int64   // estimated garbage created since the last pass of garbage collection
	expiries     []atomic.Int64 // by shard, see ExpiriesWritten
	gaps         gapIndex
	// replaced remembers the shards that Import replaced.
	replaced replacements

	full  atomic.Pointer[error] // why writes are currently rejected; nil if they are accepted
	pace  pace                  // throttles writes while compactions are behind
	hold  l0Hold
	disk  atomic.Pointer[diskUsage] // result of the last check of the disk
	steps atomic.Int64              // see ScanSteps

	// wake triggers a check by the maintenance goroutine. So does a channel sent on checkRequests, which is closed after that check.
	// Closing stop ends the goroutines in tasks.
	wake          chan struct{}
	checkRequests chan chan struct{}
	stop          chan struct{}
	tasks         sync.WaitGroup

	raising sync.Mutex   // held while the identity is rewritten with a higher format
	raised  atomic.Int32 // features that were added to the format since the store was opened

	open handles

	closeOnce sync.Once
	closeErr  error

	replaceLock chan struct{} // a semaphore, held while an import replaces a shard or DropShardIf runs
}

// handles tracks the open snapshots and scanners, so that Close can close those that callers have left open.
type handles struct {
	sync.Mutex
	handles   map[handle]struct{}
	releasing sync.WaitGroup // counts the handles that were removed from the map and are still closing
}

// handle is an engine object that must be closed before the engine.
type handle interface{ closeHandle() error }

// enter registers a use of db, which Close waits for. It fails if the store is closed or fenced. After success, call leave.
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

// Usable returns an error if the store is closed or fenced. Unlike enter, it does not keep the store open.
func (s *Store) Usable() error {
	if s.gate.IsShut() {
		return errClosed()
	}
	return s.fence.Err()
}

// Identity returns the identity of the directory, with its current format.
func (s *Store) Identity() Identity {
	id := s.id
	id.Format = FormatVersion + s.features()
	return id
}

// Fenced returns a channel that is closed when the store has failed permanently.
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

// DeletesAllowed is Writable for writes that only delete data. These may use half of the disk reserve, because a full disk could
// otherwise never be emptied.
func (s *Store) DeletesAllowed() error {
	err := s.Writable()
	if disk := s.disk.Load(); errors.Is(err, base.ErrNoSpace) && disk != nil && disk.free > disk.reserve/2 && s.fs.Waiting() == nil {
		return nil
	}
	return err
}

// HasSpaceFor reports whether the disk has room for writes of this size that a Raft leader has already accepted. Such writes may use
// the reserve, except for a quarter of it, which flushes and compactions need.
func (s *Store) HasSpaceFor(bytes int64) bool {
	disk := s.disk.Load()
	return disk == nil || disk.free-bytes > disk.reserve/4
}

// Space returns the view of one shard. It is a small value; it needs no
// closing.
func (s *Store) Space(shard base.ShardID) Space { return Space{s: s, shard: shard} }

// ioError wraps an error of the engine in the matching sentinel error. If the store is fenced, it returns the cause of that instead.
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

// isFlushed reports whether all changes up to the given value of s.applied are in data files.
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
		return base.ContextEndedError(ctx)
	}
}

// nthShard returns shard i, or NodeShard if i equals the shard count. It lets one loop cover the shards and the node's own data.
func nthShard(id Identity, i int) base.ShardID {
	if i == id.Shards {
		return NodeShard
	}
	return base.ShardID(i)
}

// spanOf returns the range of a shard's engine keys.
func spanOf(shard base.ShardID) pebble.KeyRange {
	return pebble.KeyRange{Start: keyenc.AppendShardStart(nil, shard), End: keyenc.AppendShardEnd(nil, shard)}
}

// untilUnusable returns a child context that is also canceled when the store is fenced or starts to close. Long-running work is then
// pointless, and would delay Close.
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

// DropShard deletes all entries of a shard. The next Sync makes that durable.
func (s *Store) DropShard(shard base.ShardID) error {
	start := keyenc.AppendShardStart(nil, shard)
	end := keyenc.AppendShardEnd(nil, shard)
	return s.replacing("drop shard", shard, func() error {
		defer s.rangeDeleted.Store(true)
		return s.db.DeleteRange(start, end, pebble.NoSync)
	})
}

// DropShardIf calls DropShard if wanted returns true. No import can replace a shard between the call of wanted and the deletion.
func (s *Store) DropShardIf(shard base.ShardID, wanted func() (bool, error)) error {
	s.replaceLock <- struct{}{}
	defer func() { <-s.replaceLock }()
	if drop, err := wanted(); err != nil || !drop {
		return err
	}
	return s.DropShard(shard)
}

// HasShard reports whether the store has any entry of the shard.
func (s *Store) HasShard(shard base.ShardID) (has bool, err error) {
	start, end := keyenc.AppendShardStart(nil, shard), keyenc.AppendShardEnd(nil, shard)
	err = s.iterate(s.db, start, end, func(it *pebble.Iterator) error {
		has = it.First()
		return nil
	})
	return has, err
}

// replacing runs fn, which changes the records of a shard without a batch. It invalidates the caches and the gap index, so that no
// reader sees the old records.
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
	defer s.applied.Add(1) // even if fn fails, because it may have changed some records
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

// Sizes returns the approximate size of the newest versions of all records, and the free disk space above the reserve. free is
// negative if part of the reserve is in use, and math.MaxInt64 if it is unknown.
func (s *Store) Sizes() (live, free int64) {
	if s.enter() != nil {
		return 0, math.MaxInt64
	}
	defer s.leave()
	levels := s.metrics.Read().Levels
	live = levels[len(levels)-1].AggregateSize() // the last level has each key at most once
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

// Syncs returns the latency statistics of the store's syncs.
func (s *Store) Syncs() *diskio.Syncs { return s.fs.Syncs() }

// Watchdog returns the watchdog of the whole data directory.
func (s *Store) Watchdog() *diskio.Watchdog { return s.cfg.watchdog }

// FreeBallast frees a piece of the ballast, the space that the store reserves in case other programs fill the disk. It reports whether
// a piece was left. It is for writes that cannot wait, such as Raft votes.
func (s *Store) FreeBallast() bool { return s.ballast.FreePiece() }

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

// closeWithin closes the engine. The engine of a fenced store is abandoned if it does not close in time, because it may have
// panicked with its locks held.
func (s *Store) closeWithin(timeout time.Duration) error {
	if s.fence.Err() == nil {
		return s.closeEngine()
	}
	done := make(chan error, 1)
	go func() { done <- s.closeEngine() }()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done: // any error is a consequence of the fence, whose cause Close reports
		return nil
	case <-timer.C:
		return fmt.Errorf("%w: the storage engine did not close within %v", base.ErrUnavailable, timeout)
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
