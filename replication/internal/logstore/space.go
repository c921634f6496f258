package logstore

import (
	"context"
	"strings"

	"github.com/distributedcache/cache/internal/diskio"
)

// Info describes the log of one replica.
type Info struct {
	Shard, Replica uint64
	Snapshot       uint64 // the index of the newest snapshot
	// Bytes is the approximate size of the entries. Uncovered is the part of it that follows the newest snapshot, which a restart
	// reads again.
	Bytes, Uncovered uint64
}

// List returns the logs of all replicas that were used since the store was opened.
func (s *Store) List() []Info {
	s.replicas.RLock()
	defer s.replicas.RUnlock()
	logs := make([]Info, 0, len(s.replicas.byID))
	for id, n := range s.replicas.byID {
		n.mu.Lock()
		logs = append(logs, Info{Shard: id.ShardID, Replica: id.ReplicaID, Snapshot: n.snapshot, Bytes: n.size.bytes(), Uncovered: n.size.after(n.snapshot)})
		n.mu.Unlock()
	}
	return logs
}

// TruncationIndex returns the index up to which a replica's log must be truncated so that at most keep bytes remain. The entries from
// the index needed on always remain, even if they take more. It returns 0 if the replica is unknown, or nothing need be removed.
func (s *Store) TruncationIndex(shard, replica, keep, needed uint64) uint64 {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	index := min(n.size.indexKeeping(keep), max(n.state.Commit, 1)-1, max(needed, 1)-1) // the entry at which the snapshot is taken must stay
	if index < n.first {
		return 0
	}
	return index
}

// BytesAfter returns the approximate size of a replica's entries after index.
func (s *Store) BytesAfter(shard, replica, index uint64) uint64 {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.size.after(index)
}

// CommittedBytesAfter is like BytesAfter, but counts only the entries that the replica knows to be committed.
func (s *Store) CommittedBytesAfter(shard, replica, index uint64) uint64 {
	n, _ := s.loadedReplica(shard, replica)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.size.after(index) - n.size.after(max(index, n.state.Commit))
}

// DiskBytes returns the size of the engine's files, including those that it keeps for reuse. It does not use the engine's metrics,
// which also count files that have been deleted.
func (s *Store) DiskBytes() int64 { return diskio.BytesBelow(s.cfg.FS, s.engineDir()) }

// logSuffix is the suffix of the engine's write-ahead logs.
const logSuffix = ".log"

// ReclaimSpace flushes the memtable and deletes the old write-ahead logs. If rewrite is set, it also rewrites the table files without
// the truncated entries, which costs as much as writing all live entries once. It returns early when ctx is done. The caller must
// cancel ctx before it closes the store.
func (s *Store) ReclaimSpace(ctx context.Context, rewrite bool) {
	done := make(chan struct{})
	s.tasks.Go(func() {
		defer close(done)
		if err := s.shrinkFiles(ctx, rewrite); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("shrink the raft log files", "error", err)
		}
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func (s *Store) shrinkFiles(ctx context.Context, rewrite bool) (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "reclaim space", &err)
	old, err := s.fs.List(s.engineDir())
	if err != nil {
		return nil // nothing can be deleted; if the disk has failed, the next write will show it
	}
	if err := s.db.Flush(); err != nil {
		return err
	}
	// The flush started a new write-ahead log, so the earlier ones hold nothing that is needed, and their names are never used again.
	// The engine would keep them to reuse their space.
	for _, name := range old {
		if strings.HasSuffix(name, logSuffix) {
			_ = s.fs.Remove(s.fs.PathJoin(s.engineDir(), name))
		}
	}
	if !rewrite {
		return nil
	}
	return s.db.Compact(ctx, []byte{kindEntry}, []byte{kindEntry + 1}, false)
}
