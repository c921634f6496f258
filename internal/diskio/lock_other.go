//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package diskio

import (
	"errors"
	"os"
)

// flock is not supported on this platform, so a directory is protected only by the lock on its file LOCK.
func flock(*os.File) error { return errors.ErrUnsupported }

func funlock(*os.File) error { return nil }

func lockUnsupported(err error) bool { return errors.Is(err, errors.ErrUnsupported) }
