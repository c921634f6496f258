package cryptfs

import (
	"errors"
	"io"
	"io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableReader is a table that is open for reading. When a key rotation replaces the table with a re-encrypted copy, the reader
// switches to that copy, so that the disk space of the old file is freed.
type tableReader struct {
	keys *Keys
	path string // resolved by Keys.resolvePath
	open func() (vfs.File, error)
	pos  int64 // the offset of the next Read

	// mu is held for reading while f is used, and for writing while it is replaced.
	mu     sync.RWMutex
	f      vfs.File // nil if the reader is closed, or paused
	paused bool     // f was closed by readers.pause, and the next use reopens it
}

// readers tracks the open tableReaders by path.
type readers struct {
	sync.Mutex
	byPath map[string]map[*tableReader]struct{}

	// opening is held for reading while a table is opened, and for writing by pause. It is locked before the other mutexes.
	opening sync.RWMutex
}

func (r *readers) add(t *tableReader) {
	r.Lock()
	defer r.Unlock()
	if r.byPath == nil {
		r.byPath = map[string]map[*tableReader]struct{}{}
	}
	if r.byPath[t.path] == nil {
		r.byPath[t.path] = map[*tableReader]struct{}{}
	}
	r.byPath[t.path][t] = struct{}{}
}

func (r *readers) remove(t *tableReader) {
	r.Lock()
	defer r.Unlock()
	delete(r.byPath[t.path], t)
	if len(r.byPath[t.path]) == 0 {
		delete(r.byPath, t.path)
	}
}

// of returns the readers of a table.
func (r *readers) of(path string) (all []*tableReader) {
	r.Lock()
	defer r.Unlock()
	for t := range r.byPath[path] {
		all = append(all, t)
	}
	return all
}

// pause closes the table at path in all its readers, and calls fn. Reads of the table wait until fn returns.
func (r *readers) pause(path string, fn func() error) error {
	r.opening.Lock()
	defer r.opening.Unlock()
	for _, t := range r.of(path) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.f != nil {
			_ = t.f.Close() // the file was only read, so an error loses nothing
			t.f, t.paused = nil, true
		}
	}
	return fn()
}

// openTable opens a table for reading. It registers the reader before opening the file, so that a rotation cannot miss it.
func (c *fileSystem) openTable(name string, opts []vfs.OpenOption) (_ vfs.File, err error) {
	t := &tableReader{keys: c.keys, path: c.keys.resolvePath(name), open: func() (vfs.File, error) { return c.openFile(name, opts) }}
	c.keys.readers.opening.RLock()
	defer c.keys.readers.opening.RUnlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	c.keys.readers.add(t)
	if t.f, err = t.open(); err != nil {
		c.keys.readers.remove(t)
		return nil, err
	}
	return t, nil
}

// reopen reopens the reader's path, which may lead to a new copy of the table.
func (t *tableReader) reopen() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.f == nil && !t.paused {
		return nil // the reader failed to open, or is closed
	}
	f, err := t.open()
	if err != nil {
		return err
	}
	if !t.paused {
		err = t.f.Close()
	}
	t.f, t.paused = f, false
	return err
}

// acquire locks mu for reading and opens the file if it is paused. After an error mu is not locked.
func (t *tableReader) acquire() error {
	for t.mu.RLock(); t.f == nil; t.mu.RLock() {
		paused := t.paused
		t.mu.RUnlock()
		if !paused {
			return fs.ErrClosed
		}
		if err := t.reopen(); err != nil {
			return err
		}
	}
	return nil
}

// use runs fn with the file.
func (t *tableReader) use(fn func(vfs.File) error) error {
	if err := t.acquire(); err != nil {
		return err
	}
	defer t.mu.RUnlock()
	return fn(t.f)
}

// ReadAt implements vfs.File.
func (t *tableReader) ReadAt(p []byte, off int64) (n int, err error) {
	if err := t.acquire(); err != nil {
		return 0, err
	}
	defer t.mu.RUnlock()
	return t.f.ReadAt(p, off)
}

// Read implements vfs.File.
func (t *tableReader) Read(p []byte) (int, error) {
	n, err := t.ReadAt(p, t.pos)
	t.pos += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// Stat implements vfs.File.
func (t *tableReader) Stat() (info vfs.FileInfo, err error) {
	err = t.use(func(f vfs.File) error { info, err = f.Stat(); return err })
	return info, err
}

// Prefetch implements vfs.File.
func (t *tableReader) Prefetch(offset, length int64) error {
	return t.use(func(f vfs.File) error { return f.Prefetch(offset, length) })
}

// Close implements vfs.File.
func (t *tableReader) Close() error {
	t.keys.readers.remove(t)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.paused {
		t.paused = false
		return nil
	}
	if t.f == nil {
		return fs.ErrClosed
	}
	f := t.f
	t.f = nil
	return f.Close()
}

// Fd implements vfs.File. It exposes no descriptor, because a rotation may close the file at any time.
func (t *tableReader) Fd() uintptr { return vfs.InvalidFd }

// Write implements vfs.File.
func (t *tableReader) Write([]byte) (int, error) { return 0, fs.ErrInvalid }

// WriteAt implements vfs.File.
func (t *tableReader) WriteAt([]byte, int64) (int, error) { return 0, fs.ErrInvalid }

// Preallocate implements vfs.File.
func (t *tableReader) Preallocate(int64, int64) error { return fs.ErrInvalid }

// Sync implements vfs.File.
func (t *tableReader) Sync() error { return t.use(vfs.File.Sync) }

// SyncTo implements vfs.File.
func (t *tableReader) SyncTo(int64) (bool, error) { return true, t.Sync() }

// SyncData implements vfs.File.
func (t *tableReader) SyncData() error { return t.use(vfs.File.SyncData) }
