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

// lockUnsupported reports whether a file system refuses a kind of lock to every process. NFS
// wants a file open for writing, which a directory cannot be, and says EBADF.
func lockUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errno.Is(err, syscall.EBADF, syscall.EINVAL, syscall.ENOLCK)
}
