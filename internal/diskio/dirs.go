package diskio

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
)

// IsForeign reports whether a name is one that file systems, file managers and programs that copy leave in any directory: .snapshot,
// .nfs0001, .DS_Store, ._000007.sst and their like. No file of a node or of a backup has such a name.
func IsForeign(name string) bool { return strings.HasPrefix(name, ".") || IsOfVolume(name) }

// IsOfVolume reports whether a name is one that an empty volume or share may have. Other hidden files may be those of a user.
func IsOfVolume(name string) bool {
	return ShowsThePast(name) || slices.Contains([]string{
		"lost+found", "System Volume Information", "Thumbs.db", "desktop.ini", "@eaDir", ".DS_Store", ".fseventsd", ".Spotlight-V100",
	}, name)
}

// ShowsThePast reports whether a file system keeps its snapshots or its removed files under a name.
func ShowsThePast(name string) bool {
	return slices.Contains([]string{".snapshot", ".snapshots", "~snapshot", "#snapshot", ".zfs", "#recycle", ".recycle", "$recycle.bin"}, strings.ToLower(name))
}

// MakeDir makes a directory and those above it, and the names of those that were
// missing durable. Only the user of the process may read what it makes.
func MakeDir(fsys vfs.FS, dir string) error {
	parent := fsys.PathDir(dir)
	if _, err := fsys.Stat(dir); err == nil {
		_ = SyncDir(fsys, parent) // a call that was interrupted may have made it; a parent of others need not allow that
		return nil
	}
	if parent != dir {
		if err := MakeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		if errno.Is(err, syscall.ENOTDIR) {
			return fmt.Errorf("%w: %w", base.ErrInvalid, err)
		}
		return err
	}
	return SyncDir(fsys, parent)
}

// SyncDir makes the names in a directory durable.
func SyncDir(fsys vfs.FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// SyncFound makes the names in directories durable that a start has found. A process that has ended between a change and
// its sync leaves names that the next one relies on, and that a power loss would take away. A missing directory is no error, nor is
// a full disk, on which a node has to start.
func SyncFound(fsys vfs.FS, dirs ...string) error {
	for _, dir := range dirs {
		if err := SyncDir(fsys, dir); err != nil && !errors.Is(err, fs.ErrNotExist) && !IsNoSpace(err) {
			return Typed("sync "+dir, err)
		}
	}
	return nil
}

// Reuse is fsys.ReuseForWrite as an operation that can be repeated. That renames the file
// and then opens it; when only the second step failed, there is no old name any more.
func Reuse(fsys vfs.FS, oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fsys.ReuseForWrite(oldname, newname, category)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	if _, missing := fsys.Stat(newname); missing != nil {
		return nil, err
	}
	return fsys.OpenReadWrite(newname, category)
}

// ReadFile returns at most limit bytes of a file. The error is that of the file system.
func ReadFile(fsys vfs.FS, path string, limit int64) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, limit))
	return data, errors.Join(err, f.Close())
}

// ReplaceFile replaces a file as a whole and makes that durable: after a crash it has the
// old contents or the new.
func ReplaceFile(fsys vfs.FS, path string, data []byte) error {
	tmp := path + ".tmp"
	if err := WriteFile(fsys, tmp, data); err != nil {
		return err
	}
	if err := fsys.Rename(tmp, path); err != nil {
		return err
	}
	return SyncDir(fsys, fsys.PathDir(path))
}

// WriteFile writes a new file and makes its contents durable, but not its name.
func WriteFile(fsys vfs.FS, path string, data []byte) error {
	f, err := fsys.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(bytes.Clone(data)) // a File may change what it is given
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// BytesBelow returns the size of all files below a directory. Files that disappear meanwhile count
// nothing.
func BytesBelow(fsys vfs.FS, dir string) (bytes int64) {
	names, err := fsys.List(dir)
	if err != nil {
		return 0
	}
	for _, name := range names {
		path := fsys.PathJoin(dir, name)
		switch info, err := fsys.Stat(path); {
		case err != nil:
		case info.IsDir():
			bytes += BytesBelow(fsys, path)
		default:
			bytes += info.Size()
		}
	}
	return bytes
}
