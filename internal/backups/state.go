package backups

import (
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// State is what a node knows of its backups. Directories are resolved, since each has many names; as their disk may hang,
// that is done without the lock.
type State struct {
	mu      sync.Mutex // protects the fields below
	last    base.BackupStats
	lastDir string    // has last
	ofAll   time.Time // the last one of the whole cluster that is known
	doubted bool      // ofAll may be of a backup that is lost
	makes   bool      // the node led the catalog when it looked last
	// newest is the directory of the newest backup that is known here, and lacking the nodes whose master keys do not
	// open it, with the reason.
	newest     string
	newestTime time.Time
	lacking    map[string]string
	// unverified is the last backup by hand of a node with a schedule, and unverifiedDir its directory.
	unverified    base.BackupStats
	unverifiedDir string
}

// SetUnverified notes a backup by hand that counts once it is verified.
func (s *State) SetUnverified(dir string, made base.BackupStats) {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unverifiedDir, s.unverified = dir, made
}

// UnverifiedIn returns the last backup by hand if it is in dir, else zero.
func (s *State) UnverifiedIn(dir string) base.BackupStats {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unverifiedDir != dir {
		return base.BackupStats{}
	}
	return s.unverified
}

// IsNewest reports whether dir has the newest backup that is known here.
func (s *State) IsNewest(dir string) bool {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest == dir
}

// SetNewest notes the newest backup, and the nodes whose master keys do not open it.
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

// Supersede notes that another node has made a newer backup than that in dir, which is resolved. Its lacking keys no longer matter.
func (s *State) Supersede(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == dir {
		s.lacking = nil
	}
}

// KeyAdded notes that the master key of a node now opens the backup in dir, which is resolved.
func (s *State) KeyAdded(dir, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest == dir {
		delete(s.lacking, node)
	}
}

// LackingKeys returns the newest backup, and the nodes whose master keys do not open it.
func (s *State) LackingKeys() (dir string, lacking map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest, maps.Clone(s.lacking)
}

// Stats returns the last backup that counts.
func (s *State) Stats() base.BackupStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Set notes a backup that counts, unless a later one does.
func (s *State) Set(dir string, last base.BackupStats) {
	dir = Resolved(dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if last.LastUnix >= s.last.LastUnix {
		s.last, s.lastDir = last, dir
	}
}

// Forget has the backup in dir, which is resolved, no longer count as the last one.
func (s *State) Forget(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubted = true
	if s.lastDir == dir {
		s.last, s.lastDir = base.BackupStats{}, ""
	}
}

// TakeDoubt reports whether a backup was lost since the last call, or the node has begun to make the backups: then fewer count.
func (s *State) TakeDoubt(makes bool) (doubted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	doubted, s.doubted, s.makes = s.doubted || makes && !s.makes, false, makes
	return doubted
}

// DropAhead forgets a last backup that a clock which was ahead has dated: it would hide all that follow.
func (s *State) DropAhead(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last.LastUnix >= now.Add(ClockTolerance).Unix() {
		s.last = base.BackupStats{}
	}
}

// SetOfAll notes the last backup of the whole cluster.
func (s *State) SetOfAll(last time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ofAll = last
}

// LastOfAll returns what SetOfAll has noted.
func (s *State) LastOfAll() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ofAll
}

// ClockTolerance is how far ahead the time of a backup may be. Beyond that a clock was wrong, and the time says nothing.
const ClockTolerance = 10 * time.Minute

// Resolved returns the absolute path without links, as far as there is anything yet.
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
