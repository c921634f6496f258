package node

import (
	"context"
	"encoding/json"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
)

// BackupConfig says where scheduled backups go, how often they are made and how many are kept.
type BackupConfig = backupjobs.Config

// openBackupJobs creates the backup schedule and the exchange of backup keys, without starting them.
func (n *Node) openBackupJobs() {
	env := backupjobs.Env{
		Identity: n.store.Identity, Opened: n.opened, Clock: n.cfg.Clock, Logger: n.cfg.Logger, Alert: n.alert, Down: n.life.Down, State: &n.backups,
		DirectoryID: n.journal.DirectoryID,
	}
	if n.cfg.Dir == "" { // an in-memory node would get a new ID at each start, and never prune the backups of earlier starts
		env.DirectoryID = func() string { return "" }
	}
	if n.member != nil {
		env.Cluster = backupCluster{n.member.cluster}
	}
	n.backupKeys = backupjobs.NewKeys(env, n.cfg.Storage.Keys, n.journal)
	n.schedule = backupjobs.NewSchedule(env, n.cfg.Backup, backupMaker{n}, n.backupKeys)
}

// startBackupJobs runs the schedule and the exchange of keys until ctx ends.
func (n *Node) startBackupJobs(ctx context.Context) {
	if n.cfg.Backup.Every > 0 {
		n.workers.Go(func() { n.schedule.Run(ctx, n.outside.Go) })
	}
	if n.member != nil && n.cfg.Storage.Keys != nil {
		n.outside.Go(func() { n.backupKeys.PrepareRecipient(ctx) })
		n.outside.Go(func() { n.backupKeys.KeepPeerKeys(ctx, !n.cfg.noReplicas()) })
	}
}

// backupCluster implements backupjobs.Cluster.
type backupCluster struct{ *cluster.Cluster }

// AskForKeys implements backupjobs.Cluster.
func (c backupCluster) AskForKeys(ctx context.Context) []cluster.Answer {
	asked, _ := json.Marshal(question{BackupKey: true}) // a question can always be encoded
	return c.AskAll(ctx, asked)
}

// backupMaker implements backupjobs.Maker. Its calls are audited as calls of the process.
type backupMaker struct{ n *Node }

// Make implements backupjobs.Maker.
func (m backupMaker) Make(ctx context.Context, dir string, roles bool) (base.BackupStats, error) {
	return m.n.makeBackup(ctx, dir, roles, nil)
}

// Verify implements backupjobs.Maker.
func (m backupMaker) Verify(ctx context.Context, dir string) error { return m.n.VerifyBackup(ctx, dir) }

// LastBackups implements backupjobs.Maker.
func (m backupMaker) LastBackups(ctx context.Context, scheduledOnly bool) (unix []int64) {
	for _, r := range m.n.askAll(ctx, question{Scheduled: scheduledOnly}) {
		unix = append(unix, r.Stats.Backup.LastUnix)
	}
	return unix
}
