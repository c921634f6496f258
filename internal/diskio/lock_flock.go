//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package diskio

import (
	"errors"
	"os"
	"syscall"

	"github.com/distributedcache/cache/internal/base/errno"
)

// flock locks an open file or directory.
func flock(f *os.File) error {
	return restart(func() error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) })
}

func funlock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }

// lockUnsupported reports whether err means that the file system does not support a kind of lock. NFS returns EBADF for a
// directory, because it locks only files that are open for writing.
func lockUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errno.Is(err, syscall.EBADF, syscall.EINVAL, syscall.ENOLCK)
}
