package storage

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
	"github.com/distributedcache/cache/internal/diskio"
)

// diskUsage is the result of the last check of the disk, in bytes.
type diskUsage struct {
	free, size, reserve int64
	// evictionShare is the space kept free to avoid a Kubernetes eviction. It is excluded from both free and reserve, so that
	// neither deletions nor compactions count on it.
	evictionShare int64
}

const (
	// diskPollInterval is how often the free space is checked, and a write to a full disk is tried again.
	diskPollInterval = 500 * time.Millisecond
	// minCheckInterval bounds how often the disk and the engine are checked,
	// however often the goroutine is woken.
	minCheckInterval = 10 * time.Millisecond
)

// wakeMaintenance wakes the maintenance goroutine. It never blocks and may be called
// with any lock held.
func (s *Store) wakeMaintenance() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// maintain is the maintenance goroutine. It monitors the free disk space, the engine's levels and the cache sizes until the store
// is closed.
func (s *Store) maintain() {
	ticker := time.NewTicker(diskPollInterval)
	defer ticker.Stop()
	pause := time.NewTimer(0)
	defer pause.Stop()
	defer s.pace.End()
	var request chan struct{}
	var applied uint64 // Store.applied before the engine was last checked
	settled := false   // true if the engine cannot change without a write or a wake-up of this goroutine
	for {
		s.watchDisk()
		if now := s.applied.Load(); !settled || now != applied {
			applied, settled = now, s.watchL0()
		}
		s.balanceCaches()
		if request != nil {
			close(request)
			request = nil
		}
		pause.Reset(minCheckInterval)
		select {
		case <-pause.C:
		case <-s.stop:
			return
		}
		select {
		case <-ticker.C:
		case <-s.wake:
			settled = false
		case request = <-s.checkRequests:
		case <-s.stop:
			return
		}
	}
}

// recheckDisk waits for a new check of the free space, so that a task that starts right after space was freed is not rejected.
func (s *Store) recheckDisk(ctx context.Context) {
	done := make(chan struct{})
	select {
	case s.checkRequests <- done:
		select {
		case <-done:
		case <-ctx.Done():
		}
	case <-s.stop:
	case <-ctx.Done():
	}
}

// watchDisk checks the free space. It makes the store reject writes while less than the reserve is free, or while a write waits for
// space. To avoid flapping, writes resume only when an eighth more than the reserve is free.
func (s *Store) watchDisk() {
	s.fs.CheckMoved()
	view := diskUsage{}
	usage, err := s.cfg.FS.GetDiskUsage(s.cfg.Dir)
	switch {
	case err == nil:
		view.free, view.size = int64(min(usage.AvailBytes, 1<<62)), int64(min(usage.TotalBytes, 1<<62))
		view.reserve, view.evictionShare = reserveBytes(s.cfg, usage), evictionShare(s.cfg, usage)
		view.free -= view.evictionShare
		if s.full.Load() == nil {
			s.fillBallast(view)
		}
		defer s.disk.Store(&view) // publish the view only after s.full has been updated to match it
	case !errors.Is(err, vfs.ErrUnsupported):
		s.cfg.Logger.Warn("free disk space unknown", "error", err)
		fallthrough
	default:
		view.free = 1 << 62
	}
	s.fs.SetBudget(view.free - view.reserve)
	need := view.reserve
	if s.full.Load() != nil {
		need += view.reserve / 8
	}
	waiting := s.fs.Waiting()
	switch {
	case waiting != nil && view.size > 0 && view.free > max(need, view.size/10) && errno.Is(waiting, syscall.ENOSPC):
		s.refuseWrites(diskio.Typed(fmt.Sprintf("writes are paused although %d MiB are free; check inodes (df -i) and quotas", view.free>>20), waiting))
	case waiting != nil:
		s.refuseWrites(diskio.Typed("writes are paused", waiting))
	case view.free < need && view.evictionShare > 0:
		s.refuseWrites(fmt.Errorf("%w: %d MiB free, %d MiB reserved, including %d%% of the disk so that Kubernetes does not evict this transient node; "+
			"Storage.DiskReserveBytes overrides that", base.ErrNoSpace, (view.free+view.evictionShare)>>20, (view.reserve+view.evictionShare)>>20, evictionPercent))
	case view.free < need:
		s.refuseWrites(fmt.Errorf("%w: %d MiB free, %d MiB reserved", base.ErrNoSpace, view.free>>20, view.reserve>>20))
	case s.full.Swap(nil) != nil:
		s.cfg.Logger.Info("writes resumed", "free", view.free, "reserve", view.reserve)
	}
}

func (s *Store) refuseWrites(err error) {
	if s.full.Swap(&err) == nil {
		s.cfg.Logger.Warn("writes are rejected", "error", err)
	}
}

// evictionPercent is the higher of a kubelet's default thresholds for free space. Below it, pods are evicted and their
// emptyDir is deleted.
const evictionPercent = 15

// evictionShare returns the space that a transient node keeps free in addition to its default reserve.
func evictionShare(cfg Config, usage vfs.DiskUsage) int64 {
	if !cfg.Transient || cfg.DiskReserveBytes != 0 {
		return 0
	}
	return int64(usage.TotalBytes / 100 * evictionPercent)
}

// reserveBytes returns the size of the disk reserve: the free space that ordinary writes may not use.
func reserveBytes(cfg Config, usage vfs.DiskUsage) int64 {
	switch {
	case cfg.DiskReserveBytes < 0:
		return 0
	case cfg.DiskReserveBytes > 0:
		return cfg.DiskReserveBytes
	}
	// The reserve must hold the flushes of all full memtables, even on a small disk.
	return int64(min(max(usage.TotalBytes/20, memTablesBeforeStall*uint64(cfg.MemTableBytes)), usage.TotalBytes/4, maxDefaultReserveBytes))
}

// watchL0 postpones compactions while level 0 (L0) holds little data, and throttles writes while compactions are behind. It
// reports whether the engine has settled: no flush or compaction is running, and L0 has too few sublevels for a postponement or a
// write delay, both of which need periodic checks.
func (s *Store) watchL0() (settled bool) {
	if s.fence.Err() != nil {
		s.pace.End()
		return false
	}
	m := s.metrics.Read()
	s.idleTables.Store(idleMemTables(&m))
	s.extraLevels.Store(int64(max(m.ReadAmp()-1, 0)))
	now, l0 := time.Now(), m.Levels[0]
	s.fs.Hold.Set(s.hold.update(now, m.Levels[:], s.cfg.MemTableBytes, s.full.Load() == nil))
	slack := compactionSlack(&l0, s.cfg.MemTableBytes)
	s.fs.Pace.SetSlack(slack)
	fromPauses := s.pace.sublevelsFromPauses(l0.Sublevels, slack, s.fs.Pace.CompactionPausedWithin(paceWindow))
	if s.pace.Adapt(now, s.db, &l0, max(s.hold.extra, fromPauses), s.cfg.MemTableBytes) {
		s.cfg.Logger.Info("writes are waiting for compactions", "sublevels", l0.Sublevels)
	}
	return m.Flush.NumInProgress == 0 && m.Compact.NumInProgress == 0 && l0.Sublevels < compactSublevels-1
}

// idleMemTables returns how many full memtables wait although no flush runs. After Open, memtables start at 256 KiB and double,
// and the engine keeps them all until together they have half of the configured size. Each seek has to search every one.
func idleMemTables(m *pebble.Metrics) int64 {
	if m.Flush.NumInProgress > 0 {
		return 0
	}
	return max(m.MemTable.Count-1, 0)
}
