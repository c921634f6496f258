package raftnode

import (
	"maps"
	"path/filepath"
	"strings"
)

// dragonboat makes a snapshot in a directory of its own, named after the final one with a suffix, and
// then renames that. It panics if a change there fails. So a snapshot that finds no room on the disk
// is given up: what is written to its directory from then on is discarded, and dragonboat is told that
// the final directory exists. It takes its own snapshot for outdated then, removes the directory, and
// makes or asks for another one later.

// The ends of the names of directories in which dragonboat makes a snapshot, and receives one.
const (
	generatingSuffix = ".generating"
	receivingSuffix  = ".receiving"
)

// unfinishedSnapshot returns the directory in which dragonboat makes a snapshot, if path is that or
// below it; else "".
func unfinishedSnapshot(path string) string {
	for dir := path; filepath.Dir(dir) != dir; dir = filepath.Dir(dir) {
		if strings.HasSuffix(dir, generatingSuffix) || strings.HasSuffix(dir, receivingSuffix) {
			return filepath.ToSlash(dir)
		}
	}
	return ""
}

func (f *hostFS) gaveUp(snapshot string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.noRoom[snapshot]
}

func (f *hostFS) giveUp(snapshot string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.noRoom[snapshot] = true
}

// forget ends the discarding for a directory that was removed, and for those below it.
func (f *hostFS) forget(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.noRoom, func(snapshot string, _ bool) bool { return strings.HasPrefix(snapshot+separator, path+separator) })
}

// isSuperseded reports whether path is the final directory of a snapshot that was given up.
func (f *hostFS) isSuperseded(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for snapshot := range f.noRoom {
		if strings.HasPrefix(snapshot, path+"-") {
			return true
		}
	}
	return false
}

// remove removes a file or a directory, also one of a snapshot that was given up.
func (f *hostFS) remove(path string, fn func(path string) error) (want error) {
	f.guard.Write("remove", path, func() error {
		err := fn(path)
		if want = expected("remove", path, err); want != nil {
			return nil
		}
		return err
	})
	return want
}
