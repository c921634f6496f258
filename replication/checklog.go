package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logstore"
	"github.com/distributedcache/cache/replication/internal/raftnode"
	"github.com/distributedcache/cache/storage"
)

// CheckRaftLog reads the whole Raft log of a data directory that is not open, if it has a log. The error wraps ErrCorrupt if
// the log is corrupt, or if a cluster's directory has no log. dir is RaftConfig.Dir, relative to the data directory. If the log
// is intact, checkMark validates the number that Host.MarkLog last stored in it.
func CheckRaftLog(ctx context.Context, of *storage.Offline, dir string, checkMark func(uint64) error) (err error) {
	fsys := of.FS()
	dir = fsys.PathJoin(of.Path(), dir)
	cfg := logstore.Config{Dir: raftnode.LogDir(fsys, dir), FS: fsys, ClusterFormat: of.Identity().ClusterFormat()}
	if _, err := fsys.Stat(cfg.Dir); errors.Is(err, fs.ErrNotExist) {
		if of.Identity().ClusterID != "" {
			return fmt.Errorf("%w: the directory belongs to a cluster, but %s is missing", base.ErrCorrupt, cfg.Dir)
		}
		return nil
	}
	log, err := logstore.OpenOffline(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	replicas, err := log.Replicas()
	if err != nil {
		return err
	}
	for _, r := range replicas {
		next := r.First
		err := log.Entries(r.NodeInfo, r.First, func(raftpb.Entry) error {
			if next++; ctx.Err() != nil {
				return base.ContextEndedError(ctx)
			}
			return nil
		})
		if err == nil && next != r.Last+1 {
			err = fmt.Errorf("%w: entry %d of group %d is missing from the raft log, which ends at %d", base.ErrCorrupt, next, raftnode.GroupOf(r.ShardID), r.Last)
		}
		if err == nil {
			err = checkLogMatchesData(of, dir, r)
		}
		if err != nil {
			return err
		}
	}
	mark, err := log.Mark()
	if err != nil {
		return err
	}
	return cmp.Or(raftnode.CheckNotForked(fsys, dir+notesSuffix), checkMark(mark))
}

// checkLogMatchesData returns ErrCorrupt if a replica could not start, because its data is ahead of the end of its log, or
// ends before the log begins.
func checkLogMatchesData(of *storage.Offline, dir string, r logstore.ReplicaLog) error {
	group := raftnode.GroupOf(r.ShardID)
	at, err := kvfsm.PositionIn(of.Snapshot, group)
	if errors.Is(err, base.ErrUnavailable) { // a snapshot was being installed, and the next start installs it again
		return nil
	}
	if err == nil && at.Index > r.Last {
		return fmt.Errorf("%w: group %d has data up to entry %d, and its log ends with %d", base.ErrCorrupt, group, at.Index, r.Last)
	}
	if err != nil || r.Snapshot.OnDiskIndex <= at.Index {
		return err
	}
	if received, err := raftnode.HasReceivedSnapshot(of.FS(), dir, r.Snapshot); err != nil || received { // the next start installs it
		return err
	}
	return fmt.Errorf("%w: group %d has data up to entry %d, and its log begins after %d", base.ErrCorrupt, group, at.Index, r.Snapshot.OnDiskIndex)
}
