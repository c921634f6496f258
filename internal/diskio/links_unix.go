//go:build unix

package diskio

import (
	"io/fs"
	"syscall"
)

// HasHardLinks reports whether a file is known to have several names.
func HasHardLinks(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink > 1
}
