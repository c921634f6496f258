package testdisk

import (
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// openLogs are the write-ahead logs of a CrashFS that are being written.
type openLogs struct {
	mu    sync.Mutex // protects files, and each of them
	files map[*logFile]bool
}

// logFile is a write-ahead log. vfs.MemFS copies a whole file at each sync, so that a log would cost the square of its length.
// A logFile puts a sync off, and holds later writes back, until the power fails or a reader opens a file or asks for its size.
type logFile struct {
	vfs.File
	logs *openLogs
	owed bool   // all that File has counts as synced
	tail []byte // was written after that, and File lacks it
}

// Write implements vfs.File.
func (l *logFile) Write(p []byte) (int, error) {
	l.logs.mu.Lock()
	defer l.logs.mu.Unlock()
	if !l.owed {
		return l.File.Write(p)
	}
	l.tail = append(l.tail, p...)
	return len(p), nil
}

// WriteAt implements vfs.File.
func (l *logFile) WriteAt(p []byte, offset int64) (int, error) {
	l.logs.mu.Lock()
	defer l.logs.mu.Unlock()
	if err := l.settleLocked(); err != nil {
		return 0, err
	}
	return l.File.WriteAt(p, offset)
}

// Sync implements vfs.File.
func (l *logFile) Sync() error {
	l.logs.mu.Lock()
	defer l.logs.mu.Unlock()
	l.owed = true
	return l.writeTailLocked()
}

// SyncData implements vfs.File.
func (l *logFile) SyncData() error { return l.Sync() }

// Stat implements vfs.File.
func (l *logFile) Stat() (vfs.FileInfo, error) {
	l.logs.reveal()
	return l.File.Stat()
}

// Close implements vfs.File.
func (l *logFile) Close() error {
	l.logs.mu.Lock()
	defer l.logs.mu.Unlock()
	delete(l.logs.files, l)
	return errors.Join(l.settleLocked(), l.File.Close())
}

func (l *logFile) writeTailLocked() (err error) {
	if len(l.tail) > 0 {
		_, err = l.File.Write(l.tail)
		l.tail = l.tail[:0]
	}
	return err
}

// settleLocked gives File the sync that was put off, and then the tail.
func (l *logFile) settleLocked() error {
	if !l.owed {
		return nil
	}
	l.owed = false
	return errors.Join(l.File.Sync(), l.writeTailLocked())
}

// reveal lets readers see all that was written.
func (o *openLogs) reveal() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for log := range o.files {
		if len(log.tail) > 0 {
			_ = log.settleLocked() // a file in memory that is open for writing takes everything
		}
	}
}

// Open implements vfs.FS.
func (f CrashFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f.logs.reveal()
	return f.MemFS.Open(name, opts...)
}

// Stat implements vfs.FS.
func (f CrashFS) Stat(name string) (vfs.FileInfo, error) {
	f.logs.reveal()
	return f.MemFS.Stat(name)
}

// OpenReadWrite implements vfs.FS.
func (f CrashFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f.logs.reveal()
	return f.MemFS.OpenReadWrite(name, category, opts...)
}
