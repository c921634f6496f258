package diskio

import (
	"bytes"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

// SmallFileCache caches the contents of small files that are read only at startup, such as IDENTITY, so that a running node can rewrite
// them if they are removed or corrupted. The zero value is empty. It is safe for concurrent use.
type SmallFileCache struct {
	files sync.Map // of *keptFile, by path
}

// keptFile is a small file that has a second copy on disk (see ReplaceWithCopy).
type keptFile struct {
	fsys      vfs.FS
	path      string
	writeLock chan struct{}          // a semaphore, held while the file is being written
	data      atomic.Pointer[[]byte] // the expected contents; nil during a write and after a failed write
}

func newKeptFile(fsys vfs.FS, path string) *keptFile {
	return &keptFile{fsys: fsys, path: path, writeLock: make(chan struct{}, 1)}
}

// Keep remembers the contents of a file that was just read, unless the file is known already.
func (k *SmallFileCache) Keep(fsys vfs.FS, path string, data []byte) {
	f := newKeptFile(fsys, path)
	f.data.Store(new(bytes.Clone(data)))
	k.files.LoadOrStore(path, f)
}

// Replace writes a file and its copy with ReplaceWithCopy, and remembers the contents.
func (k *SmallFileCache) Replace(fsys vfs.FS, path string, data []byte) error {
	known, _ := k.files.LoadOrStore(path, newKeptFile(fsys, path))
	f := known.(*keptFile)
	f.writeLock <- struct{}{}
	defer func() { <-f.writeLock }()
	f.data.Store(nil)
	err := ReplaceWithCopy(fsys, path, data)
	if err == nil {
		f.data.Store(new(bytes.Clone(data)))
	}
	return err
}

// Repair rewrites each file that differs on disk from its remembered contents, and calls report with the result of each rewrite.
func (k *SmallFileCache) Repair(report func(path string, err error)) {
	for _, value := range k.files.Range {
		f := value.(*keptFile)
		data := f.data.Load()
		if data == nil || !f.differs("", *data) && !f.differs(CopySuffix, *data) {
			continue
		}
		f.writeLock <- struct{}{}
		if f.data.Load() == data { // otherwise a concurrent Replace caused the difference
			err := MakeDir(f.fsys, f.fsys.PathDir(f.path))
			if err == nil {
				err = ReplaceWithCopy(f.fsys, f.path, *data)
			}
			report(f.path, err)
		}
		<-f.writeLock
	}
}

func (f *keptFile) differs(suffix string, want []byte) bool {
	got, err := ReadFile(f.fsys, f.path+suffix, int64(len(want))+1)
	return err == nil && !bytes.Equal(got, want) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, base.ErrCorrupt)
}
