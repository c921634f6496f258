package storage

import "github.com/distributedcache/cache/internal/diskio"

// ballastShare limits the growth of the ballast to 1/ballastShare of the disk.
const ballastShare = 16

// newBallast returns the ballast (reserved disk space) of a directory. Its initial size is at most one memtable, which Open may
// have to flush.
func newBallast(cfg Config) *diskio.Ballast {
	bytes := int64(0)
	if usage, err := cfg.FS.GetDiskUsage(cfg.Dir); err == nil {
		bytes = min(reserveBytes(cfg, usage)/4, cfg.MemTableBytes)
	}
	return diskio.NewBallast(cfg.FS, cfg.Dir, bytes)
}

// fillBallast allocates the missing parts of the ballast, without using the disk reserve. It also grows the ballast to the size
// of all memtables: after a crash, the logs may hold every memtable that was waiting to be flushed, and Open flushes them before it
// removes any log. A store with little data does not need that much.
func (s *Store) fillBallast(disk diskUsage) {
	if m := s.metrics.Last(); s.cfg.Durability != Volatile && m.DiskSpaceUsage() > uint64(s.cfg.MemTableBytes/2) {
		s.ballast.Grow(min((memTablesBeforeStall+1)*s.cfg.MemTableBytes, disk.size/ballastShare))
	}
	if err := s.ballast.Fill(disk.free - disk.reserve - disk.reserve/8); err != nil {
		s.cfg.Logger.Debug("cannot reserve ballast space for a full disk", "error", err)
	}
}
