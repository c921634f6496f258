package testdisk

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// CrashFS is a file system in memory that knows what was synced, so that
// CrashClone shows what a power failure would leave. It does not recycle files:
// vfs.MemFS takes a lock twice for that and would hang with a clone in between.
type CrashFS struct {
	*vfs.MemFS
	logs *openLogs
}

// NewCrashFS returns an empty one.
func NewCrashFS() CrashFS { return crashFS(vfs.NewCrashableMem()) }

func crashFS(mem *vfs.MemFS) CrashFS { return CrashFS{mem, &openLogs{files: map[*logFile]bool{}}} }

// Create implements vfs.FS.
func (f CrashFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.MemFS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return file, err
	}
	log := &logFile{File: file, logs: f.logs}
	f.logs.mu.Lock()
	defer f.logs.mu.Unlock()
	f.logs.files[log] = true
	return log, nil
}

// ReuseForWrite implements vfs.FS.
func (f CrashFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.Remove(from); err != nil {
		return nil, err
	}
	return f.Create(to, category)
}

// Crash returns what a power failure would leave now, with the given share of
// what was not synced, and can crash again.
func (f CrashFS) Crash(cfg vfs.CrashCloneCfg) CrashFS { return crashFS(f.CrashClone(cfg)) }

// CrashClone is Crash for those who need a vfs.MemFS.
func (f CrashFS) CrashClone(cfg vfs.CrashCloneCfg) *vfs.MemFS {
	f.logs.mu.Lock()
	defer f.logs.mu.Unlock()
	for log := range f.logs.files {
		_ = log.settleLocked() // a file in memory that is open for writing takes everything
	}
	return f.MemFS.CrashClone(cfg)
}
