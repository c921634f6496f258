package cache

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// BackupOptions configures scheduled backups. In a cluster, one node at a time
// takes the backups and writes them to its own Dir. Use the same options on all
// nodes, with a shared Dir if possible.
type BackupOptions struct {
	// Dir is the parent directory of the backups. Each backup gets a timestamped
	// subdirectory, such as auto-20261201T020000Z. Dir must be outside Options.Dir.
	// Open creates it if necessary, and returns [ErrInvalid] if backups could never
	// be written there.
	Dir string
	// Every is the backup interval, at least one minute; 0 disables scheduled
	// backups. Each run takes a backup, verifies it, and deletes the oldest ones.
	//
	// Every node with a schedule raises the backup_old alert if the cluster's last
	// good backup is overdue by more than a twelfth of the interval, or if there is
	// none and two attempts have failed.
	Every time.Duration
	// Keep is the number of scheduled backups to retain. The default is 7. Backups
	// with other names, and those of other caches, are never deleted.
	// A restored copy counts as another cache.
	Keep int
	// Roles includes roles in the backups. See [RestoreWith].
	Roles bool
}

// BackupParts selects what [Admin.BackupWith] saves, and [RestoreWith] restores, in
// addition to the data.
type BackupParts struct {
	// Roles selects the roles created by [Admin.PutRole]. Tokens are never backed
	// up, because a restore would revive revoked ones.
	Roles bool
	// Unencrypted lets [RestoreWith] accept an unencrypted backup although Options has a
	// master key, for example to encrypt old data. Only encryption shows that a holder
	// of the key created a backup. It has no effect on [Admin.BackupWith].
	Unencrypted bool
}

// BackupInfo describes a backup found by [ListBackups].
//
//	type BackupInfo struct {
//		Name     string // slash-separated path relative to the listed directory
//		Created  time.Time
//		Bytes    int64
//		Verified *time.Time // last successful Admin.VerifyBackup; nil if none
//		Node     string     // the node that took the backup
//		Cluster  string     // empty for a standalone node
//		// Corrupt is when Admin.VerifyBackup found damage. It is nil if it has not, or has succeeded since.
//		Corrupt *time.Time
//	}
type BackupInfo = base.BackupInfo

// ListBackups lists the backups under dir, newest first. It does not read or verify
// their data.
func ListBackups(dir string) ([]BackupInfo, error) {
	if err := checkBackupDir(dir); err != nil {
		return nil, refused("listbackups", Key{}, err)
	}
	list, err := backups.List(dir)
	if err != nil {
		return nil, refused("listbackups", Key{}, err)
	}
	return list, nil
}

// RemoveBackup deletes the backup in dir, including dir itself. It also removes
// incomplete backups left by a process that exited.
//
// It returns [ErrInvalid], and deletes nothing, if dir is not a backup. It returns
// [ErrConflict] if the backup may still be in progress. An error with
// [OutcomeApplied] means the backup is gone but some of its files remain.
func RemoveBackup(dir string) error {
	err := checkBackupDir(dir)
	if err == nil {
		err = backups.Remove(dir)
	}
	if partly, ok := errors.AsType[*Error](err); ok {
		partly.Op = "removebackup"
		return partly
	}
	if err != nil {
		return refused("removebackup", Key{}, err)
	}
	return nil
}

// RemoveBackup is like the [RemoveBackup] function.
func (a *Admin) RemoveBackup(ctx context.Context, dir string) error {
	if err := a.node.Admit(ctx, "removebackup"); err != nil {
		return err
	}
	if err := checkBackupDir(dir); err != nil {
		return a.node.Refuse(ctx, "removebackup", err)
	}
	return a.node.RemoveBackup(ctx, dir)
}

// RekeyBackup changes the master key of the encrypted backup in dir to the current
// key of keys, for example KeyFile("new", "old"). The previous master keys,
// including those of other nodes, can no longer open the backup. The data is not
// rewritten.
//
// It returns [ErrInvalid] if the backup is not encrypted or keys cannot open it.
func RekeyBackup(ctx context.Context, dir string, keys KeyProvider) error {
	if ctx == nil {
		return refused("rekeybackup", Key{}, errNilContext())
	}
	if err := checkBackupDir(dir); err != nil {
		return refused("rekeybackup", Key{}, err)
	}
	return node.RekeyBackup(ctx, dir, keys)
}

// RekeyBackup replaces the master keys of an encrypted backup with the current
// master keys of all nodes, as for a new backup. This node must be able to open the
// backup with its current key or with an old key of its [KeyFile].
//
// If a node does not respond, RekeyBackup returns [ErrUnavailable] and leaves the
// backup unchanged.
func (a *Admin) RekeyBackup(ctx context.Context, dir string) error {
	if err := a.node.Admit(ctx, "rekeybackup"); err != nil {
		return err
	}
	if err := checkBackupDir(dir); err != nil {
		return a.node.Refuse(ctx, "rekeybackup", err)
	}
	return a.node.RekeyBackup(ctx, dir)
}
