package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// RotateKeys gives the data directory a new data key (see storage.Store.RotateKeys). It also makes the archive, and the future
// backups of other nodes, readable with this node's current master key.
func (n *Node) RotateKeys(ctx context.Context, progress func(base.Progress)) error {
	return n.manage(ctx, call{name: "rotatekeys"}, -1, n.begin, func() error {
		err := n.store.RotateKeys(ctx, n.cfg.Storage.Keys, progress)
		if err != nil || n.cfg.Storage.Keys == nil {
			return err
		}
		if n.member != nil {
			if err := n.backupKeys.RenewRecipient(ctx); err != nil {
				return err
			}
		}
		return n.rekeyArchive(ctx)
	})
}

// watchMasterKey raises an alert while the master key is unusable, so that the node could not unwrap its data keys after a restart.
func (n *Node) watchMasterKey(ctx context.Context) {
	n.store.WatchMasterKey(ctx, n.cfg.Storage.Keys, func(err error) {
		n.alert(alertKey, fmt.Sprintf("the node is serving but would fail to restart, because it cannot use its master key: %v", err), err != nil)
	})
}

// Keys returns the data keys of the directory.
func (n *Node) Keys(ctx context.Context) ([]cryptfs.KeyInfo, error) {
	return inspect(ctx, n, "keys", n.store.Keys)
}

// Check reads and verifies a whole data directory. No cache may have the directory open.
func Check(ctx context.Context, cfg storage.Config) (report base.CheckReport, err error) {
	err = Offline(ctx, "check", func() (err error) {
		if report, err = storage.Check(ctx, cfg); err != nil || len(report.Problems) > 0 {
			return err
		}
		report.Problems, err = checkOtherFiles(ctx, cfg)
		return err
	})
	return report, err
}

// checkOtherFiles checks the parts of a data directory outside the storage engine. It returns one message for each corrupt metadata
// file, one for a corrupt Raft log, and one if replicas were found to differ.
func checkOtherFiles(ctx context.Context, cfg storage.Config) ([]string, error) {
	of, err := storage.OpenOffline(cfg)
	if err != nil {
		return nil, err
	}
	problems, filesErr := cluster.CheckFiles(of.Files(), of.Identity().ClusterID != "")
	checkMark := func(mark uint64) error { return cluster.CheckAge(of.Files(), mark, []storage.Files{of.Files()}) }
	if err = replication.CheckRaftLog(ctx, of, raftDir, checkMark); errors.Is(err, base.ErrCorrupt) {
		problems, err = append(problems, "raft log: "+err.Error()), nil
	}
	differs, findingsErr := replication.CheckFindings(of)
	if differs != "" {
		problems = append(problems, differs)
	}
	return problems, errors.Join(filesErr, err, findingsErr, of.Close())
}
