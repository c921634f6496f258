package logstore

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/lni/dragonboat/v4/raftio"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/diskio"
)

// deadShare sets when the reclaimer compacts: at least 1/deadShare of the bytes in the files must be dead. Under heavy writes, the
// engine's own compactions keep the fraction lower than that.
const deadShare = 3

// These bound the reclaimer's share of the disk.
const (
	// ReclaimInterval is the minimum time between two rounds of the reclaimer.
	ReclaimInterval = 5 * time.Second
	// pauseFactor is how long the reclaimer pauses after a compaction, as a multiple of the compaction's duration.
	pauseFactor = 3
)

// reclaimer tracks dead entries, which were removed from the log but still take disk space. While entries are being written, the
// engine's own compactions reclaim most of that space. The reclaimer runs in rounds, and reclaims what remains when writes slow down.
type reclaimer struct {
	mu    sync.Mutex
	dirty map[raftio.NodeInfo]uint64 // the index of each replica's last dead entry
	next  chan struct{}              // closed at the end of the next round
	wake  chan struct{}              // capacity 1: a round is wanted
}

// add records that the entries of a replica up to index are dead, and returns
// the channel that will be closed when the next round is over.
func (c *reclaimer) add(id raftio.NodeInfo, index uint64) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty[id] = max(c.dirty[id], index)
	select {
	case c.wake <- struct{}{}:
	default:
	}
	return c.next
}

// wait blocks until a round is wanted; it reports false if ctx ends first.
func (c *reclaimer) wait(ctx context.Context) bool {
	select {
	case <-c.wake:
		return true
	case <-ctx.Done():
		return false
	}
}

// begin starts a round. It takes and returns the dirty map, and the channel to close when the round is over.
func (c *reclaimer) begin() (map[raftio.NodeInfo]uint64, chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dirty, done := c.dirty, c.next
	c.dirty, c.next = make(map[raftio.NodeInfo]uint64), make(chan struct{})
	return dirty, done
}

// putBack restores the dead entries that a round did not reclaim, for a later round.
func (c *reclaimer) putBack(dirty map[raftio.NodeInfo]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, index := range dirty {
		c.dirty[id] = max(c.dirty[id], index)
	}
}

// CompactEntriesTo implements raftio.ILogDB. The channel is closed when the space has been reclaimed, or was found too small to be
// worth reclaiming.
func (s *Store) CompactEntriesTo(shard, replica, index uint64) (done <-chan struct{}, err error) {
	err = s.do("compact", func() error {
		done = s.reclaimer.add(raftio.NodeInfo{ShardID: shard, ReplicaID: replica}, index)
		return nil
	})
	return done, err
}

// reclaim runs rounds until the store closes.
func (s *Store) reclaim(ctx context.Context) {
	for s.reclaimer.wait(ctx) && backoff.Sleep(ctx, ReclaimInterval) {
		s.runRound(ctx)
	}
	_, done := s.reclaimer.begin()
	close(done)
}

// runRound runs a round, and wakes the callers that wait for it.
func (s *Store) runRound(ctx context.Context) {
	dirty, done := s.reclaimer.begin()
	s.reclaimer.putBack(s.round(ctx, dirty))
	close(done)
}

// round reclaims the space of the dead entries. If they are too few to be worth it, it returns them instead.
func (s *Store) round(ctx context.Context, dirty map[raftio.NodeInfo]uint64) map[raftio.NodeInfo]uint64 {
	var dead uint64
	bytes := make(map[raftio.NodeInfo]uint64)
	for id, index := range dirty {
		bytes[id] = s.entryBytes(id, index)
		dead += bytes[id]
	}
	if dead < s.cfg.deadBytes || dead < s.db.Metrics().DiskSpaceUsage()/s.cfg.deadShare {
		return dirty
	}
	for id, index := range dirty {
		if ctx.Err() != nil || s.fence.Err() != nil {
			return nil
		}
		if bytes[id] == 0 {
			continue
		}
		began := time.Now()
		s.compactRange(ctx, id, index, bytes[id])
		backoff.Sleep(ctx, time.Since(began)*pauseFactor)
	}
	return nil
}

// entryBytes estimates the disk space of a replica's entries up to index.
func (s *Store) entryBytes(id raftio.NodeInfo, index uint64) uint64 {
	n, err := s.db.EstimateDiskUsage(entryKey(id, 0), afterEntry(id, index))
	if err != nil {
		s.cfg.Logger.Warn("estimate the size of the raft log", "error", err)
	}
	return n
}

// compactRange frees the space of a replica's entries up to index. bytes is their estimated size.
func (s *Store) compactRange(ctx context.Context, id raftio.NodeInfo, index, bytes uint64) {
	var err error
	defer func() {
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("compact the raft log", "error", err)
		}
	}()
	defer diskio.RecoverPanic(s.cfg.Logger, "compact", &err)
	if bytes >= s.cfg.deadBytes {
		err = s.dropFiles(ctx, id)
	}
	if err == nil {
		err = s.db.Compact(ctx, entryKey(id, 0), afterEntry(id, index), false)
	}
}

// dropFiles drops the files that hold only dead entries of a replica. A compaction would read them all at full speed, since it is
// throttled only when it writes. The tombstone of the last dead entry stays, so that a compaction rewrites the file that is partly dead.
func (s *Store) dropFiles(ctx context.Context, id raftio.NodeInfo) (err error) {
	if err := s.db.Flush(); err != nil { // otherwise the excise flushes, and writes wait for it
		return err
	}
	// An excise deletes whatever is in its range, so these locks keep the log from being reset or written until it ends.
	s.snapshots.Lock()
	defer s.snapshots.Unlock()
	s.loading.Lock()
	defer s.loading.Unlock()
	n, loaded := s.loadedReplica(id.ShardID, id.ReplicaID)
	if !loaded { // the replica was removed, and must not be cached again, or List would return it
		if n, err = s.loadReplica(id); err != nil {
			return err
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	lastDead := n.lastDead()
	if lastDead == 0 {
		return nil
	}
	return s.excise(ctx, pebble.KeyRange{Start: entryKey(id, 0), End: entryKey(id, lastDead)})
}

// excise removes a key range from the table files without rewriting them. That takes a sequence number which is in no write-ahead
// log, so writes wait until the manifest has the number. Otherwise a power loss would leave a gap that looks like a lost write.
func (s *Store) excise(ctx context.Context, span pebble.KeyRange) error {
	s.sequencing.Lock()
	defer s.sequencing.Unlock()
	if err := s.db.Excise(ctx, span); err != nil {
		return errors.Join(err, s.db.Flush()) // a flush records the number too
	}
	return nil
}

// lastDead returns the index up to which the deletion of all entries has been written, or 0 if there is none. The caller holds n.mu.
func (n *replicaState) lastDead() uint64 {
	switch {
	case n.resetting:
		return 0
	case n.first > n.last:
		return math.MaxUint64
	}
	return n.first - 1
}
