package storage

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/keyenc"
)

const (
	// reclaimPauseFactor is the pause between two attempts, as a multiple of how long the last one
	// took, and minReclaimPause the least.
	reclaimPauseFactor = 3
	minReclaimPause    = 500 * time.Millisecond
	// minGarbageShare is which part of the reserve, one in so many bytes, must be gained.
	minGarbageShare = 8
)

// reclaim makes room while writes are refused for want of space. What was deleted gives its
// space back only when it meets what deletes it in a compaction, and few deletes of large
// values would not make the engine write out a memtable, let alone compact. A deleted range is
// written out soon in any case: only then does the engine drop the files that it covers.
func (s *Store) reclaim() {
	ctx, cancel := s.untilUnusable(context.Background())
	defer cancel()
	pause := time.NewTimer(0)
	defer pause.Stop()
	var flushed time.Time // for a deleted range
	for {
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		if disk := s.disk.Load(); s.full.Load() != nil && disk != nil {
			if err := s.freeSpace(ctx, disk); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Warn("make room on a full disk", "error", err)
			}
		} else if time.Since(flushed) >= rotateInterval && s.rangeDeleted.Swap(false) {
			_, flushed = s.Flush(ctx), time.Now() // a failure trips the fence
			began = flushed
		}
		pause.Reset(max(reclaimPauseFactor*time.Since(began), minReclaimPause))
	}
}

// freeSpace compacts the shards if that gains much. A compaction has its input and its output
// on the disk for a while, so shards are left alone that the free space has no room for.
func (s *Store) freeSpace(ctx context.Context, disk *diskUsage) error {
	if err := s.Flush(ctx); err != nil || s.garbage() <= disk.reserve/minGarbageShare {
		return err
	}
	for i := range s.id.Shards + 1 {
		shard := s.id.nthShard(i)
		bytes, err := s.shardBytes(shard)
		if err == nil && bytes > 0 && bytes < disk.free/2 {
			err = s.compactShard(ctx, shard)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// shardBytes estimates what the data files hold of a shard.
func (s *Store) shardBytes(shard base.ShardID) (bytes int64, err error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, "estimate the size of a shard", &err)
	n, err := s.db.EstimateDiskUsage(keyenc.AppendShardStart(nil, shard), keyenc.AppendShardEnd(nil, shard))
	return int64(n), s.ioError("estimate the size of a shard", err)
}

// garbage estimates what a compaction of everything would gain: what deletes cover, and all
// that may have older versions below.
func (s *Store) garbage() int64 {
	if s.enter() != nil {
		return 0
	}
	defer s.leave()
	m := s.metrics.Read()
	return m.Levels[0].AggregateSize() + int64(m.Table.Garbage.PointDeletionsBytesEstimate+m.Table.Garbage.RangeDeletionsBytesEstimate)
}
