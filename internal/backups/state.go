package backups

import (
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// State is what a node knows about its backups. It is safe for concurrent use. It stores directories in the form that Resolved
// returns, since several paths can lead to one directory. Paths are resolved before the lock is taken, because the disk may hang.
type State struct {
	mu                 sync.Mutex // protects the fields below
	last               base.BackupStats
	lastDir            string    // the directory of the backup that last describes
	clusterLast        time.Time // the time of the newest known backup of any node of the cluster
	clusterLastInDoubt bool      // clusterLast may refer to a backup that has since been lost
	takesBackups       bool      // this node was the one to take the scheduled backups at the last TakeRecheck
	// newest is the directory of the newest backup that this node knows. lacking has the nodes whose master keys cannot open that
	// backup, each with the reason.
	newest     string
	newestTime time.Time
	lacking    map[string]string
	// unverified is the last manual backup of a node that also has a schedule, and unverifiedDir its directory.
	unverified    base.BackupStats
	unverifiedDir string
}

// SetUnverified records a manual backup, which counts as the last good backup only once it has been verified.
func (s *State) SetUnverified(dir string, made base.BackupStats) {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unverifiedDir, s.unverified = dir, made
}

// UnverifiedIn returns the backup that SetUnverified has recorded if it is in dir, and otherwise the zero value.
func (s *State) UnverifiedIn(dir string) base.BackupStats {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unverifiedDir != dir {
		return base.BackupStats{}
	}
	return s.unverified
}

// IsNewest reports whether dir holds the newest backup that this node knows.
func (s *State) IsNewest(dir string) bool {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest == dir
}

// SetNewest records the newest backup, and the nodes whose master keys cannot open it.
func (s *State) SetNewest(dir string, now time.Time, lacking map[string]string) {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest, s.newestTime, s.lacking = dir, now, maps.Clone(lacking)
}

// NewestTime returns when SetNewest was last called.
func (s *State) NewestTime() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newestTime
}

// Supersede records that another node has created a newer backup than the one in dir, so it no longer matters which master keys cannot
// open that one. dir must be a result of Resolved.
func (s *State) Supersede(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == dir {
		s.lacking = nil
	}
}

// KeyAdded records that the master key of a node can open the backup in dir. dir must be a result of Resolved.
func (s *State) KeyAdded(dir, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == dir {
		delete(s.lacking, node)
	}
}

// LackingKeys returns the directory of the newest backup, and the nodes whose master keys cannot open it.
func (s *State) LackingKeys() (dir string, lacking map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest, maps.Clone(s.lacking)
}

// Stats describes this node's last good backup.
func (s *State) Stats() base.BackupStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Set records the backup in dir as this node's last good backup, unless a later one is already recorded.
func (s *State) Set(dir string, last base.BackupStats) {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if last.LastUnix >= s.last.LastUnix {
		s.last, s.lastDir = last, dir
	}
}

// Forget records that the backup in dir is lost, so that it does not count as the last good backup. dir must be a result of Resolved.
func (s *State) Forget(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterLastInDoubt = true
	if s.lastDir == dir {
		s.last, s.lastDir = base.BackupStats{}, ""
	}
}

// TakeRecheck reports whether ClusterLast must be determined again, and resets that condition. This is so if a backup was lost since
// the last call, or if this node has just become the one that takes the scheduled backups, for which fewer backups count. takesBackups
// says whether it is that node, the leader of the catalog.
func (s *State) TakeRecheck(makes bool) (doubted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	doubted, s.clusterLastInDoubt, s.takesBackups = s.clusterLastInDoubt || makes && !s.takesBackups, false, makes
	return doubted
}

// DropFutureDated forgets the last good backup if it is dated in the future. Otherwise Set would ignore all later backups.
func (s *State) DropFutureDated(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last.LastUnix >= now.Add(ClockTolerance).Unix() {
		s.last = base.BackupStats{}
	}
}

// SetClusterLast records the time of the last good backup of any node of the cluster.
func (s *State) SetClusterLast(last time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterLast = last
}

// ClusterLast returns the time of the last good backup of any node of the cluster, as SetClusterLast has recorded it.
func (s *State) ClusterLast() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clusterLast
}

// ClockTolerance is how far in the future a backup may be dated. Beyond that, a clock was wrong, and the date is meaningless.
const ClockTolerance = 10 * time.Minute

// Resolved returns the absolute form of path, with symbolic links resolved in the part of it that exists.
func Resolved(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		return filepath.Clean(path)
	}
	for rest := ""; ; {
		if real, err := filepath.EvalSymlinks(abs); err == nil {
			return filepath.Join(real, rest)
		}
		parent := filepath.Dir(abs)
		if parent == abs {
			return filepath.Join(abs, rest)
		}
		abs, rest = parent, filepath.Join(filepath.Base(abs), rest)
	}
}
