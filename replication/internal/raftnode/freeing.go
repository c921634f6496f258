package raftnode

import (
	"os"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/diskio"
)

// On a file system that discards (trims) freed blocks, freeing a large snapshot at once would keep the disk busy for seconds. So
// the file of an installed snapshot is kept open while it is unlinked, and is then truncated in steps. The engine's table files are
// never freed like this, because backups have hard links to them and readers have them open.
const (
	freeStepBytes = 2 << 20
	// The pause after a step is freePauseFactor times as long as the step took, counting at most maxFreeStepTime of the step.
	freePauseFactor = 3
	maxFreeStepTime = 10 * time.Millisecond
)

// heldFile is an open file, which keeps its blocks after it has been unlinked.
type heldFile interface {
	Truncate(size int64) error
	Close() error
}

// holdOnDisk opens a file if it is worth freeing in steps. It returns nil for a file that is small, is not on a real disk, or
// has another hard link.
func holdOnDisk(fsys vfs.FS, path string) (_ heldFile, size int64) {
	if !diskio.OnDisk(fsys) || runtime.GOOS == "windows" { // Windows cannot replace an open file
		return nil, 0
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, 0
	}
	info, err := file.Stat()
	if err != nil || info.Size() <= freeStepBytes || diskio.HasHardLinks(info) {
		_ = file.Close() // nothing was written
		return nil, 0
	}
	return file, info.Size()
}

// replaceSnapshot calls rename, and then frees the file that was at path before. rename replaces that file, and reports whether
// it succeeded.
func (f *hostFS) replaceSnapshot(path string, rename func() bool) {
	old, size := f.hold(f.inner, path)
	renamed := rename()
	if old == nil {
		return
	}
	// Until the rename is durable, a power loss can bring the old file back, so it must stay intact until then.
	if !renamed || !f.syncDir(f.inner.PathDir(path)) {
		_ = old.Close() // nothing was written
		return
	}
	f.freeing.Go(func() { freeInSteps(old, size, f.closing) })
}

// syncDir reports whether the names in a directory were made durable.
func (f *hostFS) syncDir(dir string) bool {
	opened, err := f.OpenDir(dir)
	if err != nil {
		return false
	}
	_, isReal := opened.(*hostFile)
	syncErr := opened.Sync()
	closeErr := opened.Close()
	return isReal && syncErr == nil && closeErr == nil && !f.failed()
}

// freeInSteps truncates a file step by step, and closes it. After an error, or once closing is closed, the rest is freed at once.
func freeInSteps(file heldFile, size int64, closing <-chan struct{}) {
	defer file.Close()
	pacer := diskio.NewPacer(freePauseFactor)
	for size > 0 {
		select {
		case <-closing:
			return
		default:
		}
		began := time.Now()
		size = max(size-freeStepBytes, 0)
		if file.Truncate(size) != nil {
			return
		}
		pacer.Throttle(min(time.Since(began), maxFreeStepTime), closing)
	}
}
