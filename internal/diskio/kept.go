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

// Kept remembers the small files that only a start reads, so that a running node can write them anew if they are removed or
// damaged. The zero value has none. All methods may be called concurrently.
type Kept struct {
	files sync.Map // of *keptFile, by path
}

// keptFile is a small file with a second copy.
type keptFile struct {
	fsys vfs.FS
	path string
	turn chan struct{}          // has an element while the file is being written
	data atomic.Pointer[[]byte] // nil during a write, and after one that has failed
}

func newKeptFile(fsys vfs.FS, path string) *keptFile {
	return &keptFile{fsys: fsys, path: path, turn: make(chan struct{}, 1)}
}

// Keep remembers the contents of a file that was just read, unless the file is known already.
func (k *Kept) Keep(fsys vfs.FS, path string, data []byte) {
	f := newKeptFile(fsys, path)
	f.data.Store(new(bytes.Clone(data)))
	k.files.LoadOrStore(path, f)
}

// Replace is ReplaceTwice that remembers the contents.
func (k *Kept) Replace(fsys vfs.FS, path string, data []byte) error {
	known, _ := k.files.LoadOrStore(path, newKeptFile(fsys, path))
	f := known.(*keptFile)
	f.turn <- struct{}{}
	defer func() { <-f.turn }()
	f.data.Store(nil)
	err := ReplaceTwice(fsys, path, data)
	if err == nil {
		f.data.Store(new(bytes.Clone(data)))
	}
	return err
}

// Mend writes the files anew that have other contents on the disk, and calls report for each.
func (k *Kept) Mend(report func(path string, err error)) {
	for _, value := range k.files.Range {
		f := value.(*keptFile)
		data := f.data.Load()
		if data == nil || !f.differs("", *data) && !f.differs(CopySuffix, *data) {
			continue
		}
		f.turn <- struct{}{}
		if f.data.Load() == data { // else a write was the cause
			err := MakeDir(f.fsys, f.fsys.PathDir(f.path))
			if err == nil {
				err = ReplaceTwice(f.fsys, f.path, *data)
			}
			report(f.path, err)
		}
		<-f.turn
	}
}

func (f *keptFile) differs(suffix string, want []byte) bool {
	got, err := ReadFile(f.fsys, f.path+suffix, int64(len(want))+1)
	return err == nil && !bytes.Equal(got, want) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, base.ErrCorrupt)
}
