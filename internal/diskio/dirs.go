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

// IsForeign reports whether a file name is one that file systems, file managers or copy tools leave in any directory, such as
// .snapshot, .nfs0001, .DS_Store or ._000007.sst. No file of a node or of a backup has such a name.
func IsForeign(name string) bool { return strings.HasPrefix(name, ".") || IsVolumeEntry(name) }

// IsVolumeEntry reports whether a file name is one that even an empty volume or network share may contain. It is stricter than
// IsForeign, because other hidden files may belong to a user.
func IsVolumeEntry(name string) bool {
	return IsSnapshotOrTrashDir(name) || slices.Contains([]string{
		"lost+found", "System Volume Information", "Thumbs.db", "desktop.ini", "@eaDir", ".DS_Store", ".fseventsd", ".Spotlight-V100",
	}, name)
}

// IsSnapshotOrTrashDir reports whether name is a directory in which a file system keeps its snapshots or its recycle bin.
func IsSnapshotOrTrashDir(name string) bool {
	return slices.Contains([]string{".snapshot", ".snapshots", "~snapshot", "#snapshot", ".zfs", "#recycle", ".recycle", "$recycle.bin"}, strings.ToLower(name))
}

// MakeDir creates a directory and any missing parents, and syncs their directory entries. The new directories are accessible
// only to the user of the process.
func MakeDir(fsys vfs.FS, dir string) error {
	parent := fsys.PathDir(dir)
	if _, err := fsys.Stat(dir); err == nil {
		_ = SyncDir(fsys, parent) // an interrupted call may have left dir unsynced; may fail if another user owns the parent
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

// SyncDir syncs a directory, which makes its entries durable.
func SyncDir(fsys vfs.FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// SyncExistingDirs syncs directories that already exist at startup. If the previous process exited between changing a directory and
// syncing it, this process would rely on entries that a power failure could still remove. A missing directory is not an error.
// Neither is a full disk, because a node must be able to start on one.
func SyncExistingDirs(fsys vfs.FS, dirs ...string) error {
	for _, dir := range dirs {
		if err := SyncDir(fsys, dir); err != nil && !errors.Is(err, fs.ErrNotExist) && !IsNoSpace(err) {
			return Typed("sync "+dir, err)
		}
	}
	return nil
}

// Reuse is a form of fsys.ReuseForWrite that can be retried. ReuseForWrite renames the file and then opens it, so if only the
// second step failed, a retry finds the file under its new name.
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

// ReadFile returns at most limit bytes of a file. It returns errors of the file system unchanged.
func ReadFile(fsys vfs.FS, path string, limit int64) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, limit))
	return data, errors.Join(err, f.Close())
}

// ReplaceFile replaces a file atomically and durably. After a crash, the file has either its old or its new contents.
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

// WriteFile creates a file and syncs its contents, but not its directory entry.
func WriteFile(fsys vfs.FS, path string, data []byte) error {
	f, err := fsys.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(bytes.Clone(data)) // a vfs.File may modify the slice that it writes
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// BytesBelow returns the total size of all files in a directory tree. It skips files that are removed during the walk.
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
