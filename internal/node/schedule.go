package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// BackupConfig says where scheduled backups go, how often they are made and how many are kept.
type BackupConfig struct {
	Dir   string
	Every time.Duration // 0 = never
	Keep  int
	Roles bool // they are in the backups too
}

const (
	alertBackup = "backup_old"
	// backupLook is between two looks at whether a backup is due, and backupRetry is how many
	// looks are left out after one that failed.
	backupLook  = time.Minute
	backupRetry = 10
)

// placeTimeout bounds how long opening waits for the disk of the backups. If that does not answer, the alert
// backup_old says so once one is overdue.
const placeTimeout = 3 * time.Second

// checkBackupPlace returns an error if the scheduled backups can never be made where they are to be.
func (n *Node) checkBackupPlace(ctx context.Context) error {
	if n.cfg.Backup.Every == 0 {
		return nil
	}
	looked := make(chan error, 1)
	n.outside.Go(func() { looked <- backupPlace(n.cfg.Dir, n.cfg.Backup.Dir) })
	select {
	case err := <-looked:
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

// backupPlace returns why no backups can be made in a directory. A disk that had some, or that fails for now, is no
// reason not to serve.
func backupPlace(data, dir string) error {
	if err := checkBackupsOutside(data, dir); err != nil {
		return err
	}
	err := backups.CheckPlace(dir)
	if !errors.Is(err, base.ErrInvalid) {
		return nil
	}
	if list, _ := backups.List(dir); len(list) > 0 {
		return nil
	}
	return err
}

// latest returns the latest of some times that are not ahead of now; zero if there is none.
func latest(now time.Time, unix ...int64) (last time.Time) {
	last = time.Unix(0, 0)
	for _, u := range unix {
		if at := time.Unix(u, 0); at.After(last) && at.Before(now.Add(backups.ClockTolerance)) {
			last = at
		}
	}
	return last
}

// keepBackups makes backups when they are due, until ctx ends. The disk of the backups may hang, so that is done on
// another goroutine.
func (n *Node) keepBackups(ctx context.Context) {
	c := n.cfg.Backup
	ended := make(chan error, 1)
	start := func(attempt func() error) { n.outside.Go(func() { ended <- attempt() }) }
	start(func() error { n.findLastBackup(ctx); return nil })
	ticker := time.NewTicker(min(backupLook, c.Every/12))
	defer ticker.Stop()
	for busy, failed, rest := true, false, 0; ; {
		select {
		case <-ctx.Done():
			return
		case err := <-ended:
			busy = false
			if err != nil && ctx.Err() == nil {
				n.cfg.Logger.Error("scheduled backup failed; will retry", "error", err)
				rest = backupRetry
				if failed && n.backups.LastOfAll().Unix() <= 0 { // a process that is restarted often would never find one overdue
					n.metrics.Raise(alertBackup, fmt.Sprintf("no good backup exists, and two attempts have failed: %v", err))
				}
			}
			failed = err != nil
		case <-ticker.C:
			switch {
			case busy:
				n.tellOverdue("the next backup is still running, or its disk or key service is not responding")
			case rest > 0:
				rest--
			case !n.life.Down():
				busy = true
				start(func() error { return n.backUpIfDue(ctx) })
			}
		}
	}
}

// findLastBackup looks for the newest sound backup where this node makes its own: an earlier run has made it, or another
// node that uses the directory too.
func (n *Node) findLastBackup(ctx context.Context) {
	sound := slices.DeleteFunc(n.ownBackups(), func(b base.BackupInfo) bool {
		return b.Verified == nil || latest(n.cfg.Clock(), b.Created.Unix()).Equal(time.Unix(0, 0))
	})
	dir := func(b base.BackupInfo) string { return filepath.Join(n.cfg.Backup.Dir, filepath.FromSlash(b.Name)) }
	for _, b := range sound {
		counts := !n.cfg.Backup.Roles || backups.Scheduled(b.Name)              // one by hand may lack the roles
		counts = counts && (n.member == nil || b.Cluster != "" || b.Node == "") // else it may be of a restored copy
		if counts && b.Created.Unix() > n.backups.Stats().LastUnix {
			n.backups.Set(dir(b), base.BackupStats{LastUnix: b.Created.Unix(), Bytes: b.Bytes})
		}
	}
	if len(sound) > 0 {
		n.checkBackupKey(ctx, dir(sound[0]), sound[0].Node)
	}
}

// newestBackup returns when the newest sound backup was made that any node knows of. The others are asked only if a new
// one seems to be due, or if a backup was lost.
func (n *Node) newestBackup(ctx context.Context, now time.Time) time.Time {
	n.backups.DropAhead(now)
	var ofAll int64
	makes := n.member != nil && n.member.cluster.LeadsCatalog()
	if !n.backups.TakeDoubt(makes) {
		ofAll = n.backups.LastOfAll().Unix()
	}
	known := func() time.Time { return latest(now, n.backups.Stats().LastUnix, ofAll) }
	last := known()
	if now.Sub(last) < n.cfg.Backup.Every {
		n.backups.SetOfAll(last)
		return last
	}
	n.findLastBackup(ctx)
	last = known()
	for _, r := range n.askAll(ctx, question{Scheduled: makes}) {
		last = latest(now, last.Unix(), r.Stats.Backup.LastUnix)
	}
	n.backups.SetOfAll(last)
	return last
}

// tellOverdue raises an alert if there should be a new backup by now.
func (n *Node) tellOverdue(why any) {
	every, since, text := n.cfg.Backup.Every, n.opened, "no good backup exists"
	if last := n.backups.LastOfAll(); last.Unix() > 0 {
		since, text = last, "the last good backup was taken at "+last.UTC().Format(time.RFC3339)
	}
	if n.cfg.Clock().Sub(since) > every+every/12 {
		n.metrics.Raise(alertBackup, fmt.Sprintf("%s, but one is due every %v: %v", text, every, why))
	}
}

// backUpIfDue makes a backup if the last one of the whole cluster is too old and this node is the
// one to make it. Every node with a schedule sees to it that there is one.
func (n *Node) backUpIfDue(ctx context.Context) error {
	now := n.cfg.Clock()
	if now.Sub(n.newestBackup(ctx, now)) < n.cfg.Backup.Every {
		n.metrics.Clear(alertBackup)
		return nil
	}
	if n.member != nil && !n.member.cluster.LeadsCatalog() {
		n.tellOverdue("the cluster leader has not taken it; use the same --backup-every (Options.Backup) on all nodes")
		return nil
	}
	if err := n.backUpNow(ctx, now); err != nil {
		if ctx.Err() == nil { // else the node is being closed
			n.tellOverdue(err)
		}
		return err
	}
	n.metrics.Clear(alertBackup)
	return nil
}

// backUpNow makes a backup, verifies it and removes those that are too old. A backup that is not sound
// does not count.
func (n *Node) backUpNow(ctx context.Context, now time.Time) error {
	c := n.cfg.Backup
	n.tidyBackups(ctx, now) // first, since the new one needs the space
	dir := filepath.Join(c.Dir, backups.NameAt(now))
	made, err := n.makeBackup(ctx, dir, c.Roles, nil)
	if err != nil {
		return err
	}
	if err := n.VerifyBackup(ctx, dir); err != nil {
		if ctx.Err() != nil { // the node is being closed
			return err
		}
		err = errors.Join(err, backups.Failed(dir))
		n.removeBackups(backups.Unsound(c.Dir, n.ownBackups()))
		return err
	}
	n.backups.Set(dir, made)
	if err := backups.MarkMisdated(c.Dir, n.ownBackups(), n.cfg.Clock().Add(backups.ClockTolerance)); err != nil {
		n.cfg.Logger.Warn("failed to mark backups that are dated in the future", "error", err)
	}
	n.cfg.Logger.Info("backup completed and verified", "directory", dir, "took", n.cfg.Clock().Sub(now).Round(time.Millisecond))
	n.removeBackups(backups.TooOld(backups.UpTo(n.ownBackups(), filepath.Base(dir)), c.Keep))
	return nil
}

// tidyBackups ends what a stop of the node has interrupted: the writing of a backup, its verification, or the removal of old ones.
func (n *Node) tidyBackups(ctx context.Context, now time.Time) {
	c := n.cfg.Backup
	n.removeBackups(backups.GivenUp(c.Dir))
	past := func() []base.BackupInfo {
		return slices.DeleteFunc(n.ownBackups(), func(b base.BackupInfo) bool { return b.Created.After(now) })
	}
	if name := backups.Unchecked(c.Dir, past()); name != "" {
		if err := n.VerifyBackup(ctx, filepath.Join(c.Dir, name)); cryptfs.IsNoAnswer(err) || diskio.IsExhausted(err) {
			n.cfg.Logger.Warn("the last backup cannot be verified now", "backup", name, "error", err)
		} else if err != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("the last backup failed verification", "backup", name, "error", errors.Join(err, backups.Failed(filepath.Join(c.Dir, name))))
		}
	}
	n.removeBackups(backups.TooOld(past(), c.Keep))
	n.removeBackups(backups.SpareMisdated(c.Dir, past(), c.Keep))
}

// ownBackups returns the backups of this cluster, or of this node by itself, the newest first. One that was
// dated ahead counts as not verified, so it neither stands for a new backup nor takes the place of one.
func (n *Node) ownBackups() []base.BackupInfo {
	list, err := backups.List(n.cfg.Backup.Dir)
	if err != nil {
		n.cfg.Logger.Warn("cannot list backups, so old ones are not removed", "error", err)
	}
	for i, b := range list {
		if backups.Misdated(n.cfg.Backup.Dir, b) {
			list[i].Verified = nil
		}
	}
	id := n.store.Identity()
	return backups.Own(list, id.ClusterID, id.NodeID)
}

// removeBackups removes backups of the schedule.
func (n *Node) removeBackups(names []string) {
	for _, name := range names {
		if err := backups.Remove(filepath.Join(n.cfg.Backup.Dir, name)); err != nil {
			n.cfg.Logger.Warn("failed to remove an old backup", "backup", name, "error", err)
		} else {
			n.cfg.Logger.Info("removed an old backup", "backup", name)
		}
	}
}

// RemoveBackup deletes a backup. One by hand no longer postpones the schedule. One of the schedule still does: a job that
// takes each to another place would have backups made without a pause.
func (n *Node) RemoveBackup(ctx context.Context, dir string) error {
	return n.manageBackup(ctx, call{name: "removebackup", about: dir}, n.auditable, func() error {
		err := backups.Remove(dir)
		_, gone := errors.AsType[*base.Error](err) // in part
		if (err == nil || gone) && n.cfg.Backup.Every != 0 && !backups.Scheduled(filepath.Base(dir)) {
			n.forgetBackup(ctx, dir)
		}
		return err
	})
}

// forgetBackup has a backup that was removed or is corrupt count on no node that can be reached.
func (n *Node) forgetBackup(ctx context.Context, dir string) {
	dir = backups.Resolved(dir)
	n.backups.Forget(dir)
	if n.member != nil {
		n.askAll(ctx, question{LostBackup: dir})
	}
}

// noteVerified notes beside a backup what its verification has found. That is a help for those who
// list backups, so a disk that takes no note is no failure.
func (n *Node) noteVerified(dir string, err error) {
	if err == nil || errors.Is(err, base.ErrCorrupt) {
		if err := backups.Verified(dir, err == nil); err != nil {
			n.cfg.Logger.Warn("failed to record backup verification", "backup", dir, "error", err)
		}
	}
}
