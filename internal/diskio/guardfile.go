package diskio

import (
	"bufio"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// guardFile is a file of GuardFS that can be written.
type guardFile struct {
	vfs.File
	g    *GuardFS
	name string
	// table says that this is a data file, compaction that a compaction writes it. A data file
	// that was half written at the failure gets errors, so that the engine writes it anew, to
	// memory. All other files get success.
	table, compaction bool
	backoff           *CompactionBackoff
	manifest, log     *fileDigest // nil: the file is not of that kind
	// unsynced is what was written of a file that is no table. size is where Write goes on.
	unsynced Unsynced
	size     int64
	// buffer has the latest writes to a table; nil if all are in the file.
	buffer *bufio.Writer
	// job is nil unless the writer of a table may rest. pieceBegan is when its last rest ended.
	job        *tableJob
	pieceBegan time.Time
	// abandoned is why a table could not be written or synced. The file is closed then, since the engine leaves it open, and a
	// removed file that is open keeps its space.
	abandoned error
}

// afterFailure is the result of every operation after the disk has failed.
func (f *guardFile) afterFailure() error {
	if f.table {
		return f.g.Fence.Err()
	}
	return nil
}

// Write implements vfs.File.
func (f *guardFile) Write(p []byte) (int, error) {
	if f.table {
		return f.collect(p)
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

func (f *guardFile) write(p []byte, rest func(done int) (int, error)) (int, error) {
	if f.compaction && f.g.closing.Err() != nil {
		return 0, fmt.Errorf("%w: compaction", base.ErrClosed) // Close does not wait for compactions
	}
	if f.abandoned != nil {
		return 0, f.abandoned
	}
	done := 0
	ok := f.g.Write("write", f.name, f.backoff.limit(func() error {
		n, err := f.g.syncs.Write(func() (int, error) { return rest(done) })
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

// sync syncs the file. Only a table gets an error, and is given up then.
func (f *guardFile) sync(fn func() error) error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.abandon(f.syncAndSeal(fn))
}

// abandon gives up the file unless err is nil, and returns the first such error.
func (f *guardFile) abandon(err error) error {
	if err != nil && f.abandoned == nil {
		f.abandoned = err
		_ = f.File.Close()
	}
	return f.abandoned
}

// syncAndSeal syncs the file, and then records the length of a manifest in the seal before the engine
// may go on. A failure fences, but for a data file that finds no space: the engine writes it anew.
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
	if full != nil { // the engine begins a flush again at once
		f.backoff.giveUp()
		Pause(f.g.SpaceInterval, f.g.closing.Done(), f.g.Fence.Tripped())
	}
	return full
}

// synced notes that all of the file is durable now.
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

// preallocateShare is how much free space there must be to preallocate a part of it. The engine asks for the
// whole size of each log, and several logs that are nearly empty would fill a small disk, or the reserve.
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

// Stat implements vfs.File. The engine asks for the size of a log that it reuses, and would end the process at an error.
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
	if f.log != nil { // a cut at the end of this log would leave a gap before the writes of the next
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
