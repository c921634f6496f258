package diskio

import (
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// zeroBytes is how many zeros are written ahead of a log at a time.
	zeroBytes = 256 << 10
	// smallCommit is the largest average commit size for which zeros are written. Up to this size, updating the file's metadata
	// costs more than writing each block twice.
	smallCommit = 24 << 10
	// syncsBeforeZeros is how often a log is synced before zeros are written, which skips logs that are hardly used. It also
	// makes the header of an encrypted log durable first. A torn header followed by zeros would look corrupt.
	syncsBeforeZeros = 8
)

// ZeroAhead returns a file system that writes zeros ahead of logs with small commits. A sync of overwritten blocks needs no update
// of the file system's journal. To the engine, the zeros look like the rest of a reused log.
//
// It must be beneath the encryption, or one keystream would encrypt both the zeros and the data.
func ZeroAhead(inner vfs.FS) vfs.FS { return &zeroingFS{FS: inner, zeros: make([]byte, zeroBytes)} }

type zeroingFS struct {
	vfs.FS
	zeros []byte
}

// Create implements vfs.FS.
func (z *zeroingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := z.FS.Create(name, category)
	return z.wrap(f, name, err)
}

// ReuseForWrite implements vfs.FS.
func (z *zeroingFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := Reuse(z.FS, oldname, newname, category)
	return z.wrap(f, newname, err)
}

// Lock implements vfs.FS.
func (z *zeroingFS) Lock(name string) (io.Closer, error) { return Lock(z.FS, name) }

// Unwrap implements vfs.FS.
func (z *zeroingFS) Unwrap() vfs.FS { return z.FS }

func (z *zeroingFS) wrap(f vfs.File, name string, err error) (vfs.File, error) {
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return &zeroedLog{File: f, fs: z, dir: z.PathDir(name)}, nil
}

// zeroedLog is a log that is being written. The engine writes and syncs it from one goroutine at a time.
type zeroedLog struct {
	vfs.File
	fs  *zeroingFS
	dir string

	end        int64 // the end of the engine's writes
	synced     int64 // the value of end at the last sync
	filled     int64 // the offset at which the next zeros are due
	meanCommit int64 // moving average of the commit size
	syncs      int
}

// Write implements vfs.File.
func (f *zeroedLog) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.end += int64(n)
	return n, err
}

// SyncData implements vfs.File.
func (f *zeroedLog) SyncData() error {
	f.meanCommit += (f.end - f.synced - f.meanCommit) / 8
	f.synced = f.end
	wanted := f.syncs >= syncsBeforeZeros && f.meanCommit <= smallCommit
	if wanted && f.end >= f.filled {
		f.fill()
	}
	err := f.File.SyncData()
	if err == nil {
		f.syncs++
	}
	return err
}

// fill writes zeros after end, unless the file is already longer. It ignores errors, because the zeros are optional and the next
// write will report a real failure.
func (f *zeroedLog) fill() {
	if info, err := f.Stat(); err == nil && info.Size() > f.end {
		f.filled = info.Size()
		return
	}
	f.filled = f.end + zeroBytes
	if usage, err := f.fs.GetDiskUsage(f.dir); err != nil || usage.AvailBytes/preallocateShare >= zeroBytes {
		_, _ = f.WriteAt(f.fs.zeros, f.end)
	}
}
