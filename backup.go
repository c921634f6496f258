package cache

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// BackupOptions configure automatic backups. In a cluster one node at a time makes them, in
// its own Dir: give all nodes the same options, and a Dir that they share if there is one.
type BackupOptions struct {
	// Dir gets the backups, each in a directory of its own that is named after the time, such as
	// auto-20261201T020000Z. Dir must lie outside of Options.Dir, and Open makes it if it is missing: a place where no
	// backup can ever be made gives [ErrInvalid].
	Dir string
	// Every is the interval at which a backup is made and verified, and the oldest removed; 0 is never, and the
	// least is a minute. Each node with a schedule raises the alert backup_old when the last sound
	// backup of the cluster is older than Every and a twelfth, or there is none and two attempts have failed.
	Every time.Duration
	// Keep is the number of automatic backups that are kept, default 7. Backups of other names, and those of other
	// caches in the same directory, are left alone. Those of a cache without peers count, once they are old, as those of any cache
	// with its NodeID: give a restored copy another NodeID or another Dir.
	Keep int
	// Roles has the backups contain the roles too, for [RestoreWith].
	Roles bool
}

// BackupParts says what [Admin.BackupWith] puts into a backup besides the data, and what [RestoreWith] takes out of it.
type BackupParts struct {
	// Roles are those that [Admin.PutRole] has made. Tokens are in no backup: a restore would bring revoked ones back.
	Roles bool
}

// BackupInfo describes a backup without reading it: its name below the directory that was listed,
// its time and size, the Node and Cluster that made it, and when [Admin.VerifyBackup] last found it to be sound.
//
//	type BackupInfo struct {
//		Name     string // below the directory that was listed, with slashes
//		Created  time.Time
//		Bytes    int64
//		Verified *time.Time // when it was last found to be sound; nil: not since it was made
//		Node     string     // that made it
//		Cluster  string     // "" if it was in none
//	}
type BackupInfo = base.BackupInfo

// ListBackups returns the backups below a directory, the newest first. The call does not read them.
func ListBackups(dir string) ([]BackupInfo, error) {
	if dir == "" {
		return nil, refused("listbackups", Key{}, errNoBackupDir())
	}
	list, err := backups.List(dir)
	if err != nil {
		return nil, refused("listbackups", Key{}, err)
	}
	return list, nil
}

// RemoveBackup deletes the backup in a directory, and the directory, also if its process ended before it was
// finished. A directory that is no backup gives [ErrInvalid] and is left alone, a backup that may still be written gives [ErrConflict].
// An error with [OutcomeApplied] says that the backup is gone and files of it are left.
func RemoveBackup(dir string) error {
	err := errNoBackupDir()
	if dir != "" {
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

// RemoveBackup is the function [RemoveBackup].
func (a *Admin) RemoveBackup(ctx context.Context, dir string) error {
	if err := a.node.Admit(ctx, "removebackup"); err != nil {
		return err
	}
	if dir == "" {
		return a.node.Refuse(ctx, "removebackup", errNoBackupDir())
	}
	return a.node.RemoveBackup(ctx, dir)
}

// RekeyBackup gives the encrypted backup in a directory another master key: the current one of keys, such as
// KeyFile("new", "old"). The former master keys, also those of other nodes, no longer open the backup. The data are not
// written anew. RekeyBackup gives [ErrInvalid] if keys do not open the backup, or if the backup is not encrypted.
func RekeyBackup(ctx context.Context, dir string, keys KeyProvider) error {
	switch {
	case ctx == nil:
		return refused("rekeybackup", Key{}, errNilContext())
	case dir == "":
		return refused("rekeybackup", Key{}, errNoBackupDir())
	}
	return node.RekeyBackup(ctx, dir, keys)
}

// RekeyBackup gives an encrypted backup the present master keys of all nodes, as a new backup has them, in the place of
// those that have opened it until now. One of them has to be that of this node, or an old one of its [KeyFile].
// While a node does not answer the error is [ErrUnavailable], and the backup stays as it is.
func (a *Admin) RekeyBackup(ctx context.Context, dir string) error {
	if err := a.node.Admit(ctx, "rekeybackup"); err != nil {
		return err
	}
	if dir == "" {
		return a.node.Refuse(ctx, "rekeybackup", errNoBackupDir())
	}
	return a.node.RekeyBackup(ctx, dir)
}
