package diskio

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// ofdSetLock is F_OFD_SETLK. Its locks belong to the open file rather than to the process. They conflict with F_SETLK locks,
// which the first release uses.
const ofdSetLock = 37

// lockOpenFile locks a file until the result is closed. Closing other descriptors of the file does not release the lock.
func lockOpenFile(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o666) //nolint:gosec // the umask decides, as for all files
	if err != nil {
		return nil, err
	}
	if err := setLock(f, syscall.F_WRLCK); err != nil {
		_ = f.Close()
		return nil, err
	}
	return fileLock{f}, nil
}

// fileLock is a lock that belongs to an open file.
type fileLock struct{ f *os.File }

// Close implements io.Closer. It unlocks explicitly, because a child process that is just starting shares the descriptor
// until its exec.
func (l fileLock) Close() error { return errors.Join(setLock(l.f, syscall.F_UNLCK), l.f.Close()) }

func setLock(f *os.File, kind int16) error {
	return restart(func() error {
		return syscall.FcntlFlock(f.Fd(), ofdSetLock, &syscall.Flock_t{Type: kind, Whence: io.SeekStart})
	})
}
