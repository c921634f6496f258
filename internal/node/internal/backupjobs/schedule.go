package backupjobs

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

// Config says where scheduled backups are stored, how often they are created and how many are kept.
type Config struct {
	Dir   string
	Every time.Duration // 0 = never
	Keep  int
	Roles bool // include the access roles and tokens in the backups
}

const (
	// CheckInterval is the time between two checks whether a backup is due.
	CheckInterval = time.Minute
	// RetryChecks is how many checks are skipped after a backup has failed.
	RetryChecks = 10
)

// Maker creates and verifies backups on behalf of a Schedule. The node implements it.
type Maker interface {
	Make(ctx context.Context, dir string, roles bool) (base.BackupStats, error)
	Verify(ctx context.Context, dir string) error
	// LastBackups returns the time of each node's last backup. With scheduledOnly, nodes without a schedule report none.
	LastBackups(ctx context.Context, scheduledOnly bool) (unix []int64)
}

// Schedule keeps the backups of a cluster or a standalone node up to date.
type Schedule struct {
	Env
	Config
	maker Maker
	keys  *Keys
}

// NewSchedule returns a schedule that does nothing until Run is called.
func NewSchedule(env Env, cfg Config, maker Maker, keys *Keys) *Schedule {
	return &Schedule{Env: env, Config: cfg, maker: maker, keys: keys}
}

// latest returns the latest of the given Unix times, ignoring those in the future. It returns the Unix epoch if none is left.
func latest(now time.Time, unix ...int64) (last time.Time) {
	last = time.Unix(0, 0)
	for _, u := range unix {
		if at := time.Unix(u, 0); at.After(last) && at.Before(now.Add(backups.ClockTolerance)) {
			last = at
		}
	}
	return last
}

// Run creates backups when they are due, until ctx is done. The backup disk may hang, so the work runs on goroutines started by
// goOutside, which Run does not wait for.
func (s *Schedule) Run(ctx context.Context, goOutside func(func())) {
	ended := make(chan error, 1)
	start := func(attempt func() error) { goOutside(func() { ended <- attempt() }) }
	start(func() error { s.FindLast(ctx); return nil })
	ticker := time.NewTicker(min(CheckInterval, s.Every/12))
	defer ticker.Stop()
	for busy, failed, skipChecks := true, false, 0; ; {
		select {
		case <-ctx.Done():
			return
		case err := <-ended:
			busy = false
			if err != nil && ctx.Err() == nil {
				s.Logger.Error("scheduled backup failed; will retry", "error", err)
				skipChecks = RetryChecks
				if failed && s.State.ClusterLast().Unix() <= 0 { // alert now: a process that restarts often may never see a backup become overdue
					s.Alert(AlertOld, fmt.Sprintf("no good backup exists, and two attempts have failed: %v", err), true)
				}
			}
			failed = err != nil
		case <-ticker.C:
			switch {
			case busy:
				s.alertIfOverdue("the next backup is still running, or its disk or key service is not responding")
			case skipChecks > 0:
				skipChecks--
			case !s.Down():
				busy = true
				start(func() error { return s.BackUpIfDue(ctx) })
			}
		}
	}
}

// FindLast looks for the newest verified backup in the backup directory. An earlier run of this node may have created it, or another
// node that shares the directory.
func (s *Schedule) FindLast(ctx context.Context) {
	verified := slices.DeleteFunc(s.Own(), func(b base.BackupInfo) bool {
		return b.Verified == nil || latest(s.Clock(), b.Created.Unix()).Equal(time.Unix(0, 0))
	})
	dir := func(b base.BackupInfo) string { return filepath.Join(s.Dir, filepath.FromSlash(b.Name)) }
	for _, b := range verified {
		hasRoles := !s.Roles || backups.Scheduled(b.Name)            // a manual backup may lack the roles
		isOwn := s.Cluster == nil || b.Cluster != "" || b.Node == "" // otherwise it may come from a standalone restore of the cluster
		if hasRoles && isOwn && b.Created.Unix() > s.State.Stats().LastUnix {
			s.State.Set(dir(b), base.BackupStats{LastUnix: b.Created.Unix(), Bytes: b.Bytes})
		}
	}
	if len(verified) > 0 {
		s.keys.CheckOwn(ctx, dir(verified[0]), verified[0].Node)
	}
}

// newest returns the time of the newest verified backup that any node knows of. It asks the other nodes only if a new backup
// seems to be due, or if a backup was lost.
func (s *Schedule) newest(ctx context.Context, now time.Time) time.Time {
	s.State.DropFutureDated(now)
	var lastInCluster int64
	leadsCatalog := s.Cluster != nil && s.Cluster.LeadsCatalog()
	if !s.State.TakeRecheck(leadsCatalog) {
		lastInCluster = s.State.ClusterLast().Unix()
	}
	known := func() time.Time { return latest(now, s.State.Stats().LastUnix, lastInCluster) }
	last := known()
	if now.Sub(last) < s.Every {
		s.State.SetClusterLast(last)
		return last
	}
	s.FindLast(ctx)
	last = known()
	for _, unix := range s.maker.LastBackups(ctx, leadsCatalog) {
		last = latest(now, last.Unix(), unix)
	}
	s.State.SetClusterLast(last)
	return last
}

// alertIfOverdue raises an alert if the next backup is overdue. why is the likely cause.
func (s *Schedule) alertIfOverdue(why any) {
	every, since, text := s.Every, s.Opened, "no good backup exists"
	if last := s.State.ClusterLast(); last.Unix() > 0 {
		since, text = last, "the last good backup was taken at "+last.UTC().Format(time.RFC3339)
	}
	if s.Clock().Sub(since) > every+every/12 {
		s.Alert(AlertOld, fmt.Sprintf("%s, but one is due every %v: %v", text, every, why), true)
	}
}

// BackUpIfDue creates a backup if the cluster's last backup is too old and this node leads the catalog or is standalone. Every other
// node with a schedule only checks, and raises an alert if the backup is overdue.
func (s *Schedule) BackUpIfDue(ctx context.Context) error {
	now := s.Clock()
	if now.Sub(s.newest(ctx, now)) < s.Every {
		s.Alert(AlertOld, "", false)
		return nil
	}
	if s.Cluster != nil && !s.Cluster.LeadsCatalog() {
		s.alertIfOverdue("the cluster leader has not taken it; use the same --backup-every (Options.Backup) on all nodes")
		return nil
	}
	if err := s.BackUpNow(ctx, now); err != nil {
		if ctx.Err() == nil { // otherwise the node is closing
			s.alertIfOverdue(err)
		}
		return err
	}
	s.Alert(AlertOld, "", false)
	return nil
}

// BackUpNow creates a backup, verifies it, and removes the backups that are too old. A backup that fails verification does not count
// toward Keep.
func (s *Schedule) BackUpNow(ctx context.Context, now time.Time) error {
	s.Tidy(ctx, now) // first, because the new backup needs the space
	dir := filepath.Join(s.Dir, backups.NameAt(now))
	made, err := s.maker.Make(ctx, dir, s.Roles)
	if err != nil {
		return err
	}
	if err := s.maker.Verify(ctx, dir); err != nil {
		if ctx.Err() != nil { // the node is closing
			return err
		}
		err = errors.Join(err, backups.Failed(dir))
		s.remove(backups.FailedVerification(s.Dir, s.Own()))
		return err
	}
	s.State.Set(dir, made)
	if err := backups.MarkMisdated(s.Dir, s.Own(), s.Clock().Add(backups.ClockTolerance)); err != nil {
		s.Logger.Warn("failed to mark backups that are dated in the future", "error", err)
	}
	s.Logger.Info("backup completed and verified", "directory", dir, "took", s.Clock().Sub(now).Round(time.Millisecond))
	s.remove(backups.TooOld(backups.UpTo(s.Own(), filepath.Base(dir)), s.Keep))
	return nil
}

// Tidy cleans up after a stop of the node. It removes partly written backups, and completes an interrupted verification or
// removal of old backups.
func (s *Schedule) Tidy(ctx context.Context, now time.Time) {
	s.remove(backups.Abandoned(s.Dir))
	past := func() []base.BackupInfo {
		return slices.DeleteFunc(s.Own(), func(b base.BackupInfo) bool { return b.Created.After(now) })
	}
	if name := backups.Unchecked(s.Dir, past()); name != "" {
		if err := s.maker.Verify(ctx, filepath.Join(s.Dir, name)); cryptfs.IsProviderUnavailable(err) || diskio.IsExhausted(err) {
			s.Logger.Warn("the last backup cannot be verified now", "backup", name, "error", err)
		} else if err != nil && ctx.Err() == nil {
			s.Logger.Warn("the last backup failed verification", "backup", name, "error", errors.Join(err, backups.Failed(filepath.Join(s.Dir, name))))
		}
	}
	s.remove(backups.TooOld(past(), s.Keep))
	s.remove(backups.SpareMisdated(s.Dir, past(), s.Keep))
}

// Own returns the backups of this cluster or standalone node, newest first. A backup that is marked as dated in the future counts as
// unverified, so that it neither postpones a new backup nor displaces one.
func (s *Schedule) Own() []base.BackupInfo {
	list, err := backups.List(s.Dir)
	if err != nil {
		s.Logger.Warn("cannot list backups, so old ones are not removed", "error", err)
	}
	for i, b := range list {
		if backups.Misdated(s.Dir, b) {
			list[i].Verified = nil
		}
	}
	id := s.Identity()
	return slices.DeleteFunc(backups.Own(list, id.ClusterID, id.NodeID), func(b base.BackupInfo) bool {
		ofStandalone := b.Cluster == "" && b.Node != ""
		return ofStandalone && !backups.Claim(s.Dir, b, s.DirectoryID())
	})
}

// remove deletes the named backups from the backup directory.
func (s *Schedule) remove(names []string) {
	for _, name := range names {
		if err := backups.Remove(filepath.Join(s.Dir, name)); err != nil {
			s.Logger.Warn("failed to remove an old backup", "backup", name, "error", err)
		} else {
			s.Logger.Info("removed an old backup", "backup", name)
		}
	}
}
