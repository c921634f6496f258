package raftnode

import (
	"maps"
	"path/filepath"
	"strings"
)

// dragonboat builds a snapshot in a temporary directory, whose name is the final name plus a suffix, and then renames the
// directory. It panics if a write there fails. So hostFS abandons a snapshot that runs out of disk space: it discards further
// writes to the temporary directory, and claims that the final directory already exists. dragonboat then considers its snapshot
// outdated, removes the temporary directory, and later creates or requests another snapshot.

// The suffixes of the temporary directories in which dragonboat creates a snapshot, and receives one.
const (
	generatingSuffix = ".generating"
	receivingSuffix  = ".receiving"
)

// unfinishedSnapshot returns the temporary snapshot directory that is, or contains, path. It returns "" if there is none.
func unfinishedSnapshot(path string) string {
	for dir := path; filepath.Dir(dir) != dir; dir = filepath.Dir(dir) {
		if strings.HasSuffix(dir, generatingSuffix) || strings.HasSuffix(dir, receivingSuffix) {
			return filepath.ToSlash(dir)
		}
	}
	return ""
}

func (f *hostFS) isAbandoned(snapshot string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.abandoned[snapshot]
}

func (f *hostFS) abandon(snapshot string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.abandoned[snapshot] = true
}

// forget stops discarding the writes to a directory that was removed, and to the directories below it.
func (f *hostFS) forget(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.abandoned, func(snapshot string, _ bool) bool { return strings.HasPrefix(snapshot+separator, path+separator) })
}

// isSuperseded reports whether path is the final directory of an abandoned snapshot.
func (f *hostFS) isSuperseded(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for snapshot := range f.abandoned {
		if strings.HasPrefix(snapshot, path+"-") {
			return true
		}
	}
	return false
}

// remove removes a file or a directory with fn. Unlike hostFS.change, it also works inside an abandoned snapshot.
func (f *hostFS) remove(path string, fn func(path string) error) (want error) {
	f.guard.Write("remove", path, func() error {
		err := fn(path)
		if want = existenceError("remove", path, err); want != nil {
			return nil
		}
		return err
	})
	return want
}
