package storage

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

const (
	// reclaimPauseFactor is the pause between two attempts to free space, as a multiple of the duration of the last attempt. The
	// pause is at least minReclaimPause.
	reclaimPauseFactor = 3
	minReclaimPause    = 500 * time.Millisecond
	// A full disk is compacted only if the estimated garbage exceeds 1/minGarbageShare of the reserve.
	minGarbageShare = 8
	// snapshotWaitTimeout limits how long a compaction to free space waits for older snapshots, such as that of a backup, to be closed.
	snapshotWaitTimeout = 10 * time.Minute
)

// reclaim is the goroutine that frees disk space while writes are rejected for lack of it. Deleted data frees its space only when
// a compaction merges it with its tombstone. A few deletes of large values would not make the engine flush a memtable,
// let alone compact.
//
// While the disk has room, reclaim flushes range deletions soon, because only then does the engine drop the files that they cover. It
// also collects the garbage that a store without writes would otherwise keep (see garbage.go).
func (s *Store) reclaim() {
	ctx, cancel := s.untilUnusable(context.Background())
	defer cancel()
	pause := time.NewTimer(0)
	defer pause.Stop()
	var flushed time.Time // when a range deletion was last flushed
	var older olderSnapshots
	garbage := collector{checked: time.Now()}
	for {
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		if disk := s.disk.Load(); s.full.Load() != nil && disk != nil {
			if err := s.freeSpace(ctx, disk, &older); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Warn("failed to free space on a full disk", "error", err)
			}
		} else {
			older = olderSnapshots{} // the next full disk starts with a new set of snapshots
			if time.Since(flushed) >= rotateInterval && s.rangeDeleted.Swap(false) {
				_, flushed = s.Flush(ctx), time.Now() // a failure trips the fence
			}
			if err := cmp.Or(s.flushWasted(ctx, &garbage), s.collectGarbage(ctx, &garbage)); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Warn("failed to reclaim the space of deleted data", "error", err)
			}
			began = time.Now() // these tasks pace themselves
		}
		pause.Reset(max(reclaimPauseFactor*time.Since(began), minReclaimPause))
	}
}

// olderSnapshots are the open snapshots that may still see deleted data. A compaction should wait for them. Otherwise it would move
// both the deleted values and their tombstones into the last level, which a few tombstones do not cause to be rewritten again.
type olderSnapshots struct {
	open  []handle
	since time.Time
}

// note records the open snapshots that predate the given value of Store.deletions. It does nothing while earlier ones are recorded.
func (o *olderSnapshots) note(all *handles, deletions uint64) {
	if len(o.open) > 0 {
		return
	}
	all.Lock()
	defer all.Unlock()
	o.since = time.Now()
	for h := range all.handles {
		if snap, is := h.(*Snapshot); is && snap.deletions < deletions {
			o.open = append(o.open, h)
		}
	}
}

// over reports whether the wait is over: all recorded snapshots are closed, or the timeout has passed.
func (o *olderSnapshots) over(all *handles) bool {
	all.Lock()
	defer all.Unlock()
	o.open = slices.DeleteFunc(o.open, func(h handle) bool {
		_, open := all.handles[h]
		return !open || time.Since(o.since) > snapshotWaitTimeout
	})
	return len(o.open) == 0
}

// freeSpace compacts the shards if that would free enough space. A compaction needs room for both its input and its output, so a
// shard that is too large for the free space is compacted in pieces.
func (s *Store) freeSpace(ctx context.Context, disk *diskUsage, older *olderSnapshots) error {
	older.note(&s.open, s.deletions.Load())
	if err := s.Flush(ctx); err != nil || !older.over(&s.open) || s.fs.Backoff.Paused() || s.garbage() <= disk.reserve/minGarbageShare {
		return err
	}
	for i := range s.id.Shards + 1 {
		shard := spanOf(nthShard(s.id, i))
		fits, err := s.compactIfFits(ctx, shard, disk)
		if err == nil && !fits {
			err = s.compactPieces(ctx, shard, disk)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// compactIfFits compacts a span if its files take less than half of the free space, and reports whether they do.
func (s *Store) compactIfFits(ctx context.Context, span pebble.KeyRange, disk *diskUsage) (fits bool, _ error) {
	size, err := s.spanBytes(span)
	if fits = size < disk.free/2; err != nil || size == 0 || !fits {
		return fits, err
	}
	return true, s.compactSpan(ctx, span)
}

// compactPieces compacts the parts of a span that contain deletes, until writes are accepted again.
func (s *Store) compactPieces(ctx context.Context, span pebble.KeyRange, disk *diskUsage) error {
	if !s.hasRoomForL0(disk) {
		return nil
	}
	pieces, err := s.piecesWithDeletes(span)
	for i := 0; err == nil && i < len(pieces) && s.full.Load() != nil; i++ {
		_, err = s.compactIfFits(ctx, pieces[i], cmp.Or(s.disk.Load(), disk))
	}
	return err
}

// hasRoomForL0 reports whether the free space could hold a copy of L0 and the level below it, both of which even the smallest
// compaction may rewrite. Without that room, a compaction would fill the disk and fail.
func (s *Store) hasRoomForL0(disk *diskUsage) bool {
	if s.enter() != nil {
		return false
	}
	defer s.leave()
	m := s.metrics.Read()
	return disk.free >= m.Levels[0].AggregateSize()+2*baseBytes(s.cfg.MemTableBytes)
}

// piecesWithDeletes splits a span at the file boundaries of the last level. It returns the pieces that overlap a file with deletes
// in a higher level.
func (s *Store) piecesWithDeletes(span pebble.KeyRange) (pieces []pebble.KeyRange, err error) {
	levels, err := s.tables(pebble.WithKeyRangeFilter(span.Start, span.End))
	if err != nil {
		return nil, err
	}
	last := len(levels) - 1
	for _, file := range levels[last] {
		if cut := file.Smallest.UserKey; bytes.Compare(cut, span.Start) > 0 {
			pieces, span.Start = append(pieces, pebble.KeyRange{Start: span.Start, End: cut}), cut
		}
	}
	above := slices.Concat(levels[:last]...)
	return slices.DeleteFunc(append(pieces, span), func(piece pebble.KeyRange) bool {
		return !slices.ContainsFunc(above, func(file pebble.SSTableInfo) bool {
			return file.TableStats.NumDeletions > 0 &&
				bytes.Compare(file.Smallest.UserKey, piece.End) < 0 && bytes.Compare(file.Largest.UserKey, piece.Start) >= 0
		})
	}), nil
}

// shardBytes estimates the size of a shard in the data files.
func (s *Store) shardBytes(shard base.ShardID) (int64, error) { return s.spanBytes(spanOf(shard)) }

func (s *Store) spanBytes(span pebble.KeyRange) (size int64, err error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, "estimate the size of a shard", &err)
	n, err := s.db.EstimateDiskUsage(span.Start, span.End)
	return int64(n), s.ioError("estimate the size of a shard", err)
}

// garbage estimates how many bytes a full compaction would free. It counts the data that deletes cover, and the size of all levels
// but the last, whose keys may have older versions below.
func (s *Store) garbage() int64 {
	if s.enter() != nil {
		return 0
	}
	defer s.leave()
	m := s.metrics.Read()
	estimate := int64(m.Table.Garbage.PointDeletionsBytesEstimate + m.Table.Garbage.RangeDeletionsBytesEstimate)
	for level := range len(m.Levels) - 1 {
		estimate += m.Levels[level].AggregateSize()
	}
	return estimate
}
