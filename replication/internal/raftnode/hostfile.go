package raftnode

import (
	"crypto/md5" //nolint:gosec // the checksum of dragonboat's format
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/raftpb"
	lni "github.com/lni/vfs"

	"github.com/distributedcache/cache/internal/diskio"
)

// hostFile is an open file or directory. Files of Pebble's vfs cannot seek, so it keeps the position.
type hostFile struct {
	inner vfs.File
	fs    *hostFS
	name  string
	pos   int64
	dirty int // bytes written since the last SyncTo

	mu sync.Mutex // protects unsynced; held during a sync, so that concurrent writes stay recorded as unsynced
	// unsynced holds what was written since the last sync, so that it can be written again if a sync must be retried. It is not
	// kept for the files of unfinished snapshots.
	unsynced diskio.Unsynced
}

// dirtyBytes bounds how much of a file is only in the page cache. If a whole snapshot were written out
// by the sync at its end, concurrent syncs of the raft log, for which callers wait, would take seconds.
const dirtyBytes = 1 << 20

var _ lni.File = (*hostFile)(nil)

// Read implements io.Reader.
func (f *hostFile) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	n, err := f.ReadAt(p, f.pos)
	f.pos += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// ReadAt implements io.ReaderAt.
func (f *hostFile) ReadAt(p []byte, off int64) (int, error) {
	var n int
	err := f.fs.guard.Read(func() (err error) { n, err = f.inner.ReadAt(p, off); return err })
	if errors.Is(err, io.EOF) {
		return n, io.EOF
	}
	return n, f.fs.readError("read", f.name, err)
}

// Write implements io.Writer.
func (f *hostFile) Write(p []byte) (int, error) {
	n, err := f.WriteAt(p, f.pos)
	f.pos += int64(n)
	return n, err
}

// WriteAt implements io.WriterAt.
func (f *hostFile) WriteAt(p []byte, off int64) (int, error) {
	if unfinishedSnapshot(f.name) == "" {
		f.mu.Lock()
		f.unsynced.Wrote(p, off)
		f.mu.Unlock()
	}
	_, err := f.fs.change("write", f.name, func() error {
		n, err := f.inner.WriteAt(p, off)
		if err == nil && n < len(p) {
			err = io.ErrShortWrite
		}
		return err
	})
	if f.dirty += len(p); err == nil && f.dirty >= dirtyBytes {
		f.dirty = 0
		_, err = f.fs.guarded(f.fs.guard.Once, "write out", f.name, func() error { _, err := f.inner.SyncTo(off + int64(len(p))); return err })
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// Seek implements io.Seeker.
func (f *hostFile) Seek(offset int64, whence int) (int64, error) {
	end := func() (int64, error) {
		info, err := f.Stat()
		if err != nil {
			return 0, err
		}
		return info.Size(), nil
	}
	return seek(&f.pos, offset, whence, end)
}

// seek changes pos as io.Seeker specifies.
func seek(pos *int64, offset int64, whence int, end func() (int64, error)) (int64, error) {
	switch whence {
	case io.SeekStart:
	case io.SeekCurrent:
		offset += *pos
	case io.SeekEnd:
		size, err := end()
		if err != nil {
			return 0, err
		}
		offset += size
	default:
		return 0, os.ErrInvalid
	}
	if offset < 0 {
		return 0, os.ErrInvalid
	}
	*pos = offset
	return offset, nil
}

// Stat implements vfs.File of dragonboat.
func (f *hostFile) Stat() (os.FileInfo, error) {
	info, err := f.inner.Stat()
	if err != nil {
		return nil, f.fs.readError("stat", f.name, err)
	}
	return info, nil
}

// Sync implements vfs.File of dragonboat.
func (f *hostFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	sync := func(_, name string, fn func() error) bool {
		return f.fs.guard.Sync(name, fn, func() error { return f.unsynced.Rewrite(f.inner.WriteAt) })
	}
	done, err := f.fs.guarded(sync, "sync", f.name, f.inner.Sync)
	if done {
		f.unsynced.Synced()
	}
	return err
}

// Close implements io.Closer.
func (f *hostFile) Close() error {
	f.fs.closed(f.name, f.inner.Close())
	return nil
}

// checkedFile is a snapshot file that is open for reading, and whose checksums are verified. Corruption trips the fence.
type checkedFile struct {
	*hostFile
	parts *snapshotReader
	info  os.FileInfo
}

// checked wraps a snapshot file in a checkedFile. If the file's header is invalid or unreadable, it closes the file.
func checked(f *hostFile) (lni.File, error) {
	var parts *snapshotReader
	info, err := f.Stat()
	if err == nil {
		parts, err = newSnapshotReader(f, f.name, info.Size())
	}
	if err != nil {
		f.fs.guard.Fence.Trip(err)
		return nil, errors.Join(err, f.Close())
	}
	return &checkedFile{hostFile: f, parts: parts, info: info}, nil
}

// Stat implements vfs.File of dragonboat. It never fails, because dragonboat would leave the file open after an error.
func (f *checkedFile) Stat() (os.FileInfo, error) { return f.info, nil }

// Read implements io.Reader.
func (f *checkedFile) Read(p []byte) (int, error) {
	n, err := f.parts.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		f.fs.guard.Fence.Trip(err)
	}
	return n, err
}

// hostFileLock is a held lock.
type hostFileLock struct {
	held io.Closer
	fs   *hostFS
	name string
}

// Close implements io.Closer. dragonboat panics if that fails.
func (l *hostFileLock) Close() error {
	l.fs.closed(l.name, l.held.Close())
	return nil
}

// discardFile is a file or directory on a failed disk. It discards what is written.
type discardFile struct {
	name      string
	dir       bool
	pos, size int64
}

var _ lni.File = (*discardFile)(nil)

// Read implements io.Reader.
func (g *discardFile) Read([]byte) (int, error) { return 0, io.EOF }

// ReadAt implements io.ReaderAt.
func (g *discardFile) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }

// Write implements io.Writer.
func (g *discardFile) Write(p []byte) (int, error) {
	n, err := g.WriteAt(p, g.pos)
	g.pos += int64(n)
	return n, err
}

// WriteAt implements io.WriterAt.
func (g *discardFile) WriteAt(p []byte, off int64) (int, error) {
	g.size = max(g.size, off+int64(len(p)))
	return len(p), nil
}

// Seek implements io.Seeker.
func (g *discardFile) Seek(offset int64, whence int) (int64, error) {
	return seek(&g.pos, offset, whence, func() (int64, error) { return g.size, nil })
}

// Stat implements vfs.File of dragonboat.
func (g *discardFile) Stat() (os.FileInfo, error) { return discardFileInfo(*g), nil }

// Sync implements vfs.File of dragonboat.
func (g *discardFile) Sync() error { return nil }

// Close implements io.Closer.
func (g *discardFile) Close() error { return nil }

// discardFileInfo describes a discardFile.
type discardFileInfo discardFile

// Name implements os.FileInfo.
func (i discardFileInfo) Name() string { return filepath.Base(i.name) }

// Size implements os.FileInfo.
func (i discardFileInfo) Size() int64 { return i.size }

// Mode implements os.FileInfo.
func (i discardFileInfo) Mode() os.FileMode {
	if i.dir {
		return os.ModeDir | 0o750
	}
	return 0o640
}

// ModTime implements os.FileInfo.
func (i discardFileInfo) ModTime() time.Time { return time.Time{} }

// IsDir implements os.FileInfo.
func (i discardFileInfo) IsDir() bool { return i.dir }

// Sys implements os.FileInfo.
func (i discardFileInfo) Sys() any { return nil }

// flagFile is one of dragonboat's flag files (see statusFile) while it is being written. Sync creates the file atomically.
type flagFile struct {
	discardFile
	fs      *hostFS
	content []byte
}

// Write implements io.Writer.
func (f *flagFile) Write(p []byte) (int, error) {
	f.content = append(f.content, p...)
	return f.discardFile.Write(p)
}

// Sync implements vfs.File of dragonboat.
func (f *flagFile) Sync() error {
	content := f.content
	if filepath.Base(f.name) == statusFile {
		content = withoutHostname(content)
	}
	tmp, err := f.fs.create(f.name + tmpSuffix)
	if err != nil {
		return err
	}
	_, err = tmp.Write(content)
	if err == nil {
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err != nil {
		return err
	}
	return f.fs.Rename(f.name+tmpSuffix, f.name)
}

// statusHashBytes is the length of the checksum at the start of a flag file.
const statusHashBytes = 8

// withoutHostname removes the hostname from the content of statusFile, because dragonboat skips its hostname check if the stored
// name is empty. Content that cannot be parsed is returned unchanged.
func withoutHostname(content []byte) []byte {
	if len(content) < statusHashBytes {
		return content
	}
	var status raftpb.RaftDataStatus
	if err := status.Unmarshal(content[statusHashBytes:]); err != nil {
		return content
	}
	status.Hostname = ""
	data, err := status.Marshal()
	if err != nil {
		return content
	}
	sum := md5.Sum(data) //nolint:gosec // see the import
	return append(sum[len(sum)-statusHashBytes:], data...)
}
