//go:build !windows

package diskio

import "github.com/cockroachdb/pebble/v2/vfs"

// OS returns the file system of the operating system.
func OS() vfs.FS { return vfs.Default }

// PinsOpenFiles reports whether fsys refuses to replace a file that is open, and to remove one that is locked.
func PinsOpenFiles(vfs.FS) bool { return false }

// SameDisk reports whether two directories are on one file system, as far as that is known.
func SameDisk(a, b string) bool {
	x, err1 := vfs.Default.Stat(a)
	y, err2 := vfs.Default.Stat(b)
	return err1 == nil && err2 == nil && x.DeviceID() == y.DeviceID() && x.DeviceID() != vfs.DeviceID{}
}
