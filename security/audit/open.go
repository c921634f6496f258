package audit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
	"github.com/distributedcache/cache/internal/base/outside"
)

// openTimeouts is how long Open waits for the directory to respond, as a multiple of appendTimeout.
const openTimeouts = 10

// errDirUnresponsive is the error for a directory that hangs during Open, such as a network share whose file server is down.
var errDirUnresponsive = errors.New("the directory is not responding")

// Open opens a node's audit log, creating it if necessary. The error wraps
// cache.ErrInUse if another Log has it open, cache.ErrInvalid if Dir is not a
// directory, and cache.ErrCorrupt if the newest file does not end with a record.
// With Strict, Open also fails if the files cannot be written.
func Open(cfg Config) (*Log, error) {
	cfg.fileBytes = cmp.Or(cfg.fileBytes, maxFileBytes)
	cfg.timeout = cmp.Or(cfg.timeout, appendTimeout)
	l := &Log{cfg: cfg, wake: make(chan struct{}, 1), stop: make(chan struct{}), writerDone: make(chan struct{}), next: newBatch()}
	l.file = file{dir: cfg.Dir, node: cfg.Node, fsync: (*os.File).Sync, retireOthers: l.retireFormer}
	if cfg.fsync != nil {
		l.file.fsync = cfg.fsync
	}
	answered := outside.Start(func() error { return probeDir(cfg.Dir) })
	select {
	case <-answered: // file.open reports any error
	case <-time.After(openTimeouts * cfg.timeout):
		return l.openLater(answered)
	}
	err := l.file.open()
	if err != nil && (cfg.Strict || !isTemporary(err)) {
		l.file.unlock()
		return nil, err
	}
	l.end = l.file.head
	l.hangTimer = time.AfterFunc(cfg.timeout, l.onHang)
	if err != nil {
		l.settle(newBatch(), err)
	} else {
		err = l.start() // there are no callers yet, so this is not limited by their timeout
	}
	go l.runWriter()
	if err != nil && cfg.Strict {
		l.Close()
		return nil, unavailable(err)
	}
	return l, nil
}

// probeDir checks that a directory responds. It opens the directory, because NFS may serve a stat from its cache.
func probeDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return f.Close()
}

// openLater completes Open for a directory that hangs. It starts the writer once the directory has responded. Records appended
// until then are counted as lost.
func (l *Log) openLater(answered <-chan error) (*Log, error) {
	cause := fmt.Errorf("%s: %w", l.cfg.Dir, errDirUnresponsive)
	if l.cfg.Strict {
		return nil, unavailable(cause)
	}
	l.hangTimer = time.AfterFunc(l.cfg.timeout, l.onHang)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.diskHung = true
	l.setDown(cause)
	go func() {
		select {
		case <-answered:
		case <-l.stop:
		}
		l.settle(newBatch(), cause)
		l.runWriter()
	}()
	return l, nil
}

// start writes the start record of this Log.
func (l *Log) start() (err error) {
	if l.file.f != nil && l.file.size >= l.cfg.fileBytes {
		err = l.file.close()
	}
	err = cmp.Or(err, l.writeOwn(&Record{Do: doStart, About: l.file.uncleanStop}))
	l.started = err == nil
	return err
}

// isTemporary reports whether an error of file.open may be temporary, or can be fixed on the disk while the node keeps running.
func isTemporary(err error) bool {
	return !errors.Is(err, base.ErrInUse) && !errors.Is(err, base.ErrCorrupt) && !errno.Is(err, syscall.ENOTDIR)
}
