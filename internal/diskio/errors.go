package diskio

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
)

// IsNoSpace reports whether err says that the disk, or the quota, is full.
func IsNoSpace(err error) bool {
	return errno.Is(err, syscall.ENOSPC, syscall.EDQUOT)
}

// IsExhausted reports whether err says that the process or the machine is out of file
// descriptors or memory, or that a call was interrupted. Nothing is wrong with the disk:
// the same call succeeds later.
func IsExhausted(err error) bool {
	return errno.Is(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR)
}

// cannotSync reports whether err says that a file system has no fsync for a file or a directory.
func cannotSync(err error) bool {
	on, ok := errors.AsType[*fs.PathError](err)
	return ok && on.Op == "sync" && (errno.Is(on, syscall.EINVAL) || errors.Is(on, errors.ErrUnsupported))
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// IsTransient reports whether err is a shortage that may clear by itself. A store retries a write after such an error, and
// treats any other write error as a disk failure.
func IsTransient(err error) bool { return IsNoSpace(err) || IsExhausted(err) }

// Pause sleeps for d and returns true. It returns false as soon as either channel is closed. The channels may be nil.
func Pause(d time.Duration, closing, tripped <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-closing:
	case <-tripped:
	}
	return false
}

// RetryPause is the delay before retrying an operation that failed with an error for which IsExhausted is true.
const RetryPause = 20 * time.Millisecond

// Sync calls fn, which is one of a file's sync methods. It repeats fn only after EINTR. Any other failure must not be retried,
// because the kernel may have dropped the unwritten data.
func Sync(fn func() error) error { return restart(fn) }

// restart runs a system call again if a signal has interrupted it.
func restart(fn func() error) error {
	for {
		if err := fn(); !errno.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// Typed wraps err so that it matches exactly one sentinel error of package base. what describes the operation that failed.
func Typed(what string, err error) error {
	if err == nil {
		return nil
	}
	if isAny(err, base.ErrCorrupt, base.ErrNoSpace, base.ErrClosed, base.ErrUnavailable, base.ErrInvalid, base.ErrInUse) {
		return err
	}
	switch {
	case pebble.IsCorruptionError(err):
		return fmt.Errorf("%w: %s: %w", base.ErrCorrupt, what, err)
	case IsNoSpace(err):
		return fmt.Errorf("%w: %s: %w", base.ErrNoSpace, what, err)
	case IsExhausted(err):
		return fmt.Errorf("%w: %s: out of file descriptors or memory; raise the limits of the process: %w", base.ErrUnavailable, what, err)
	case cannotSync(err):
		return fmt.Errorf("%w: %s: the file system does not support fsync (common with network shares and VM shared folders); use a different one: %w",
			base.ErrInvalid, what, err)
	case errors.Is(err, pebble.ErrClosed):
		return fmt.Errorf("%w: %s", base.ErrClosed, what)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %s: %w; make this process's user the owner of the directory and its files (chown -R), which is often "+
			"needed after restoring or running as root",
			base.ErrInvalid, what, err)
	case errno.Is(err, syscall.EROFS, syscall.EILSEQ),
		errors.Is(err, fs.ErrExist), errno.Is(err, syscall.ENOTDIR, syscall.ELOOP): // a file or a broken link is in the way
		return fmt.Errorf("%w: %s: %w", base.ErrInvalid, what, err)
	}
	return fmt.Errorf("%w: %s: %w", base.ErrUnavailable, what, err)
}
