//go:build !linux && !darwin && !freebsd && !windows

package logbook

import "os"

// lockFile opens a file. This system has no file locks: give each server a directory
// of its own.
func lockFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o640)
}
