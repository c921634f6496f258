package cache

import (
	"cmp"
	"context"
	"iter"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// Backup writes a full, consistent, checksummed backup to dir on this machine. In a
// cluster it includes every shard, wherever it is stored. The directory must be
// empty or not exist, and must not be inside another backup.
//
// The backup contains every write acknowledged before the call. A concurrent write
// is included only if all the writes it depends on are included too. Reads are not
// interrupted. In a cluster, writes pause once for a few milliseconds while the
// nodes take a common snapshot. Nodes that are considered dead are skipped. If any
// other node does not respond, Backup fails with [ErrUnavailable].
//
// [VerifyBackup] and [Restore] reject a failed backup, unless the error reported an
// unknown outcome. That can happen if the backup disk hangs: Admin's backup methods
// then return 10 seconds after their context is done.
//
// A session needs [MayOperate] to use a name in the format of scheduled backups,
// because such a backup displaces an older one.
func (a *Admin) Backup(ctx context.Context, dir string) iter.Seq2[Progress, error] {
	return a.BackupWith(ctx, dir, BackupParts{})
}

// BackupWith is like [Admin.Backup], but also includes the given parts.
func (a *Admin) BackupWith(ctx context.Context, dir string, parts BackupParts) iter.Seq2[Progress, error] {
	return work(ctx, "backup", func(ctx context.Context, report func(Progress)) error {
		if err := checkBackupDir(dir); err != nil {
			return a.node.Refuse(ctx, "backup", err)
		}
		return a.node.Backup(ctx, dir, parts.Roles, report)
	})
}

// VerifyBackup is like the [VerifyBackup] function, but also supports encrypted
// backups. It records a successful verification next to the backup, where
// [ListBackups] reports it.
func (a *Admin) VerifyBackup(ctx context.Context, dir string) error {
	if err := a.node.Admit(ctx, "verifybackup"); err != nil {
		return err
	}
	if err := checkBackupDir(dir); err != nil {
		return a.node.Refuse(ctx, "verifybackup", err)
	}
	return a.node.VerifyBackup(ctx, dir)
}

// VerifyBackup reads the entire backup in dir and checks it against its checksums
// and manifest. Use [Admin.VerifyBackup] for encrypted backups.
//
// It returns [ErrCorrupt], with details, if the backup is truncated, modified or
// incomplete. It returns [ErrInvalid] if dir is not a backup, and [ErrConflict] if
// the backup is deleted during verification.
func VerifyBackup(ctx context.Context, dir string) error {
	if err := checkBackup(ctx, dir); err != nil {
		return err
	}
	return node.VerifyBackup(ctx, dir)
}

func checkBackup(ctx context.Context, dir string) error {
	if ctx == nil {
		return refused("verifybackup", Key{}, errNilContext())
	}
	if err := checkBackupDir(dir); err != nil {
		return refused("verifybackup", Key{}, err)
	}
	return nil
}

// Restore restores the backup in backupDir into opts.Dir, which must be empty or
// not exist. It verifies the backup first. If the backup is corrupt, Restore
// returns [ErrCorrupt] and leaves opts.Dir unchanged. Restored items keep their
// versions, and later writes get higher ones.
//
// If opts has a master key, Restore returns [ErrInvalid] for an unencrypted backup.
// See [BackupParts].Unencrypted.
//
// If opts.Shards is 0, the backup's shard count is used. Restoring with a different
// count temporarily needs space for a second copy of the data in opts.Dir, and may
// drop all but the newest 3,000,000 / opts.Shards request IDs.
//
// The result is the directory of a standalone node; opts.Cluster is validated but
// otherwise ignored. To restore a cluster, bootstrap a new one from this directory
// by opening it with Cluster.Addr and without Peers or Expect. Then join the other
// nodes with empty directories.
func Restore(ctx context.Context, backupDir string, opts Options) error {
	return RestoreWith(ctx, backupDir, opts, BackupParts{})
}

// RestoreWith is like [Restore], but also restores the given parts. If the backup
// lacks a requested part, it returns [ErrInvalid] and leaves opts.Dir unchanged.
func RestoreWith(ctx context.Context, backupDir string, opts Options, parts BackupParts) error {
	var err error
	switch {
	case ctx == nil:
		err = errNilContext()
	case backupDir == "":
		err = errNoBackupDir()
	case opts.Dir == "":
		err = invalidf("Dir is empty; specify the directory to restore into")
	default:
		err = cmp.Or(base.CheckLocal(backupDir), opts.Validate())
	}
	if err != nil {
		return refused("restore", Key{}, err)
	}
	cfg := opts.resolve()
	cfg.Storage.RestoreUnencrypted = parts.Unencrypted
	return node.Restore(ctx, backupDir, parts.Roles, cfg)
}

func errNoBackupDir() error { return invalidf("no backup directory specified") }

// checkBackupDir returns an error if the path of a backup directory is empty or a URL.
func checkBackupDir(dir string) error {
	if dir == "" {
		return errNoBackupDir()
	}
	return base.CheckLocal(dir)
}
