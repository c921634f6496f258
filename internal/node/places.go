package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
)

// checkDisjoint returns an error if a data directory and a backup are the same or contain one another. The next start would remove a backup
// inside the data directory, and a data directory inside a backup would make the backup invalid.
func checkDisjoint(data, backup string) error {
	if data == "" || backup == "" {
		return nil
	}
	d, b := backups.Resolved(data), backups.Resolved(backup)
	switch {
	case d == b:
		return fmt.Errorf("%w: %s cannot be both a data directory and a backup; choose a different directory", base.ErrInvalid, data)
	case Inside(b, d):
		return fmt.Errorf("%w: backup %s is inside the data directory %s; choose a directory outside it", base.ErrInvalid, backup, data)
	case Inside(d, b):
		return fmt.Errorf("%w: data directory %s is inside the backup %s; choose a directory outside it", base.ErrInvalid, data, backup)
	}
	return nil
}

// notInABackup returns an error if dir is inside an existing backup, which could then not be restored.
func notInABackup(dir string) error {
	for at := backups.Resolved(dir); at != filepath.Dir(at); {
		at = filepath.Dir(at)
		if shards, _ := backups.Shards(at); shards > 0 { // ignore errors: the process may be unable to list the parent directories
			return fmt.Errorf("%w: %s is inside the backup %s; choose a directory outside it", base.ErrInvalid, dir, at)
		}
	}
	return nil
}

// Inside reports whether an absolute path is dir or below it.
func Inside(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(os.PathSeparator))
}

// placeTimeout bounds how long Open waits for the backup disk or the archive. If the backup disk does not respond, the node starts
// anyway, and the alert backup_old fires once a backup is overdue.
const placeTimeout = 3 * time.Second

// checkBackupPlace returns an error if scheduled backups can never be written to the configured directory.
func (n *Node) checkBackupPlace(ctx context.Context) error {
	if n.cfg.Backup.Every == 0 {
		return nil
	}
	checked := make(chan error, 1)
	n.outside.Go(func() { checked <- backupPlace(n.cfg.Dir, n.cfg.Backup.Dir) })
	select {
	case err := <-checked:
		return err
	case <-time.After(placeTimeout):
	case <-ctx.Done():
	}
	return nil
}

func checkBackupsOutside(data, dir string) error {
	if data != "" && Inside(backups.Resolved(dir), backups.Resolved(data)) {
		return fmt.Errorf("%w: Backup.Dir %s is inside the data directory %s and would be lost with it; choose a directory outside it", base.ErrInvalid, dir, data)
	}
	return nil
}

// backupPlace returns an error if dir can never hold backups. It tolerates a directory that already has backups, and a temporary
// failure, because neither should keep the node from serving.
func backupPlace(data, dir string) error {
	if err := checkBackupsOutside(data, dir); err != nil {
		return err
	}
	err := backups.CheckRoot(dir)
	if !errors.Is(err, base.ErrInvalid) {
		return nil
	}
	if list, _ := backups.List(dir); len(list) > 0 {
		return nil
	}
	return err
}
