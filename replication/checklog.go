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

// CheckRaftLog reads the whole raft log of a directory that is not open, if it has one. The error wraps
// ErrCorrupt if it is damaged, or missing in a directory of a cluster. dir is that of RaftConfig, below the data directory.
// checkMark judges the mark of a log that is otherwise sound.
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
				return base.GivenUp(ctx)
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

// checkLogMatchesData returns ErrCorrupt if the data of a replica are newer or older than its log, so that it would not start.
func checkLogMatchesData(of *storage.Offline, dir string, r logstore.ReplicaLog) error {
	group := raftnode.GroupOf(r.ShardID)
	at, err := kvfsm.PositionIn(of.Snapshot, group)
	if errors.Is(err, base.ErrUnavailable) { // a copy was being installed, and is again at the next start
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
