package storage

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// maxFileBytes limits the size of each of the Files.
const maxFileBytes = 64 << 20

// Files gives access to the small files that a node keeps in its data directory outside the engine, such as MEMBERSHIP. They are
// encrypted if the directory is, and may be loaded and saved while a store is open.
type Files struct {
	fs      FS
	dir     string
	ballast *diskio.Ballast
	kept    *diskio.SmallFileCache
}

func (f Files) path(name string) string { return f.fs.PathJoin(f.dir, filesDir, name) }

// Load returns the contents of a small file, or nil if it does not exist. check must return an error for corrupt contents. Load
// then uses the file's second copy, and rewrites both. If both are corrupt, it returns the error of check.
func (f Files) Load(name string, check func([]byte) error) ([]byte, error) {
	file, err := diskio.ReadWithCopy(f.fs, f.path(name), maxFileBytes+1, func(buf []byte) error {
		if len(buf) > maxFileBytes {
			return fmt.Errorf("%w: %s has over %d bytes", base.ErrCorrupt, name, maxFileBytes)
		}
		return check(buf)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, diskio.Typed("read "+name, err)
	}
	if !file.Same() {
		_ = f.Save(name, file.Data) // a failure is harmless, because one intact copy is enough
	}
	f.kept.Keep(f.fs, f.path(name), file.Data)
	return file.Data, nil
}

// Save replaces a small file and its copy. After a crash, each has either its old or its new contents. On a full disk, Save frees
// ballast (reserved space). It fails if the directory was moved or replaced.
func (f Files) Save(name string, data []byte) error {
	if err := diskio.MakeDir(f.fs, f.fs.PathJoin(f.dir, filesDir)); err != nil {
		return diskio.Typed("write "+name, err)
	}
	err := f.ballast.Relieve(func() error { return f.kept.Replace(f.fs, f.path(name), data) })
	return diskio.Typed("write "+name, err)
}

// Files returns the small files of the directory of a store.
func (s *Store) Files() Files { return Files{s.cfg.FS, s.cfg.Dir, s.ballast, s.cfg.kept} }

// Files returns the small files of the directory, for reading only.
func (o *Offline) Files() Files {
	return Files{diskio.ReadOnly(o.s.cfg.FS), o.s.cfg.Dir, o.s.ballast, o.s.cfg.kept}
}
