package logbook

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// errTaken says that another process writes to a file.
var errTaken = errors.New("in use by another server")

// file is a log that is rotated: name.log is the present one, name.log.1 the one before. Each line opens the file anew, so
// others, such as logrotate, may move, remove or empty it at any time.
type file struct {
	path     string
	maxBytes int64
	maxFiles int

	mu   sync.Mutex // protects lock, and the names of the files
	lock *os.File   // keeps other servers out; nil after Close
}

func openFile(path string, o Options) (*file, error) {
	lock, err := lockFile(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".lock"))
	if err != nil {
		return nil, err
	}
	l := &file{path: path, maxBytes: o.MaxBytes, maxFiles: o.MaxFiles, lock: lock}
	if err := l.append(nil); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return l, nil
}

// Write implements io.Writer. What cannot be written is dropped.
func (l *file) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lock != nil {
		_ = l.append(line)
	}
	return len(line), nil
}

// append adds a line to the present file, or to a new one if it would be too large. The caller holds mu.
func (l *file) append(line []byte) error {
	if there, err := os.Stat(l.path); err == nil && there.Size() > 0 && there.Size()+int64(len(line)) > l.maxBytes {
		l.rotate()
	}
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(line)
	return errors.Join(err, f.Close())
}

// rotate renames the files, so that a new one begins. If that fails, the present file grows on, which is better than to lose
// lines. The caller holds mu.
func (l *file) rotate() {
	if l.maxFiles == 1 {
		_ = os.Remove(l.path)
	}
	for i := l.maxFiles - 1; i > 0; i-- {
		from := l.path
		if i > 1 {
			from = fmt.Sprintf("%s.%d", l.path, i-1)
		}
		if err := os.Rename(from, fmt.Sprintf("%s.%d", l.path, i)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
}

// Close implements io.Closer. Later lines are dropped.
func (l *file) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.lock.Close()
	l.lock = nil
	return err
}
