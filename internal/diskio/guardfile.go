package diskio

import (
	"bufio"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// guardFile is a file that GuardFS has opened for writing.
type guardFile struct {
	vfs.File
	g    *GuardFS
	name string
	// table is true for a data file, and compaction is true if a compaction writes it. After a disk failure, operations on a
	// partly written table return errors, so that the engine writes the table again, this time to memory. Operations on all
	// other files report success.
	table, compaction bool
	backoff           *CompactionBackoff
	manifest, log     *fileDigest // the running digest for the seal; nil unless the file is of that kind
	// unsynced holds the writes since the last sync, and size is the offset of the next Write. Tables use neither.
	unsynced Unsynced
	size     int64
	// buffer holds the latest writes to a table. It is nil if all writes have been passed to the file.
	buffer *bufio.Writer
	// job is nil unless the writes of this table are throttled (see TablePace). pieceBegan is when the last pause ended.
	job        *tableJob
	pieceBegan time.Time
	// abandoned is the error with which a table could not be written or synced. The file is closed when abandoned is set,
	// because the engine leaves it open, and a removed file keeps its disk space while it is open.
	abandoned error
}

// afterFailure returns the result that every operation on the file has once the disk has failed.
func (f *guardFile) afterFailure() error {
	if f.table {
		return f.g.Fence.Err()
	}
	return nil
}

// Write implements vfs.File.
func (f *guardFile) Write(p []byte) (int, error) {
	if f.table {
		return f.writeBuffered(p)
	}
	f.manifest.Add(p)
	f.log.Add(p)
	f.unsynced.Wrote(p, f.size)
	f.size += int64(len(p))
	return unbuffered{f}.Write(p)
}

// WriteAt implements vfs.File.
func (f *guardFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.flush(); err != nil {
		return 0, err
	}
	if !f.table {
		f.unsynced.Wrote(p, off)
	}
	return f.write(p, func(done int) (int, error) { return f.File.WriteAt(p[done:], off+int64(done)) })
}

// write writes p through the Guard. It calls writeFrom to write p[done:], so that a retry continues after a partial write.
func (f *guardFile) write(p []byte, writeFrom func(done int) (int, error)) (int, error) {
	if f.compaction && f.g.closing.Err() != nil {
		return 0, fmt.Errorf("%w: compaction", base.ErrClosed) // abort, so that closing the store need not wait for the compaction
	}
	if f.abandoned != nil {
		return 0, f.abandoned
	}
	done := 0
	ok := f.g.Write("write", f.name, f.backoff.limitWait(func() error {
		n, err := f.g.syncs.Write(func() (int, error) { return writeFrom(done) })
		done += n
		f.g.spend(n)
		return err
	}, &f.abandoned))
	if f.abandoned != nil {
		_ = f.File.Close()
		return done, f.abandoned
	}
	if err := f.afterFailure(); !ok && err != nil {
		return done, err
	}
	return len(p), nil
}

// sync flushes the buffer and calls fn to sync the file. It returns an error only for a table, which is then abandoned.
func (f *guardFile) sync(fn func() error) error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.abandon(f.syncAndSeal(fn))
}

// abandon closes the file and marks it as abandoned, unless err is nil. It returns the first error that it was given.
func (f *guardFile) abandon(err error) error {
	if err != nil && f.abandoned == nil {
		f.abandoned = err
		_ = f.File.Close()
	}
	return f.abandoned
}

// syncAndSeal syncs the file. For a manifest, it also records the synced length in the seal before it returns to the engine.
// A failure trips the fence, except when a table runs out of space: the engine then writes that table again.
func (f *guardFile) syncAndSeal(fn func() error) error {
	if f.table && f.g.WaitForSpace && f.g.retries.Load() {
		return f.syncTable(fn)
	}
	ok := f.g.Sync(f.name, fn, func() error { return f.unsynced.Rewrite(f.File.WriteAt) })
	if ok && f.manifest != nil {
		seal := func() error { return f.g.Seal.write(f.manifest) }
		ok = f.g.Write("seal", f.name, seal) && f.g.Sync(f.name, f.g.Seal.Sync, seal)
	}
	if ok {
		return nil
	}
	return f.afterFailure()
}

// syncTable syncs a table. On a full disk it returns the error instead of tripping the fence.
func (f *guardFile) syncTable(fn func() error) (full error) {
	ok := f.g.Sync(f.name, func() error {
		err := fn()
		if IsNoSpace(err) {
			full = err
			return nil
		}
		return err
	}, nil)
	if !ok {
		return f.afterFailure()
	}
	if full != nil { // pause here, because the engine retries a failed flush at once
		f.backoff.noteAbort()
		Pause(f.g.SpaceInterval, f.g.closing.Done(), f.g.Fence.Tripped())
	}
	return full
}

// synced records that the whole file is durable, if err, the result of a sync, is nil. It returns err.
func (f *guardFile) synced(err error) error {
	if err == nil {
		f.unsynced.Synced()
	}
	if err == nil && f.log != nil && !f.g.Fence.Down() {
		if r, first := f.g.Seal.noteLog(f.log); first {
			f.g.sealLog(r, false)
		}
	}
	return err
}

// Sync implements vfs.File.
func (f *guardFile) Sync() error { return f.synced(f.sync(f.File.Sync)) }

// SyncData implements vfs.File.
func (f *guardFile) SyncData() error { return f.synced(f.sync(f.File.SyncData)) }

// SyncTo implements vfs.File.
func (f *guardFile) SyncTo(length int64) (full bool, err error) {
	err = f.sync(func() (err error) { full, err = f.File.SyncTo(length); return err })
	if full {
		err = f.synced(err)
	}
	return full, err
}

// preallocateShare limits preallocation: the free space must be at least this multiple of the requested length. The engine
// preallocates the full size of each log, so several nearly empty logs could fill a small disk, or use up the reserve.
const preallocateShare = 16

// Preallocate implements vfs.File. It is only advice to the file system.
func (f *guardFile) Preallocate(offset, length int64) error {
	if f.g.Fence.Down() {
		return nil
	}
	if usage, err := f.g.GetDiskUsage(f.g.PathDir(f.name)); err != nil || usage.AvailBytes/preallocateShare >= uint64(length) {
		_ = f.File.Preallocate(offset, length)
	}
	return nil
}

// Stat implements vfs.File. It never fails, because the engine treats a failed Stat of a reused log as fatal. A failure trips
// the fence instead, and Stat returns a dummy result.
func (f *guardFile) Stat() (info vfs.FileInfo, err error) {
	if f.g.Write("stat", f.name, func() error { info, err = f.File.Stat(); return err }) {
		return info, nil
	}
	return f.g.memory.Stat("/")
}

// Close implements vfs.File.
func (f *guardFile) Close() error {
	if err := f.flush(); err != nil {
		return err
	}
	if f.log != nil { // seal the final length: truncating this log would leave a gap before the writes in the next log
		if _, r := f.g.Seal.latest(); r.size > 0 {
			f.g.sealLog(r, false)
		}
	}
	if err := f.File.Close(); err != nil {
		f.g.check("close", f.name, err)
		return f.afterFailure()
	}
	return nil
}
