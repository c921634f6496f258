//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package cryptfs

import (
	"io/fs"
	"syscall"
)

// exposed returns why the permissions of a key file are too open, or "" if they are safe.
func exposed(path string, info fs.FileInfo) string {
	stat, known := info.Sys().(*syscall.Stat_t)
	return exposure(info.Mode().Perm(), known && stat.Uid == 0, func() bool { return syscall.Access(path, 2) == nil }) // 2 is W_OK
}
