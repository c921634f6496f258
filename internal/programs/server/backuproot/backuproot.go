// Package backuproot manages --backup-root, the directory under which a server writes its backups. It maps the backup names that
// clients send to subdirectories.
package backuproot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/distributedcache/cache"

	"github.com/distributedcache/cache/internal/programs/server/mount"
)

// Root is the directory that all backups are written under. Names come
// from clients: they are resolved by os.Root, which neither ".." nor symbolic
// links can leave. The directory is opened for each request: a volume may be mounted there later.
type Root struct {
	path     string // absolute
	mount    *mount.Path
	unusable error // why there is no such directory; nil if there is
}

// Unusable returns a root without a directory, in which no backups can be made because of err.
func Unusable(err error) *Root { return &Root{unusable: err} }

// Open opens a directory, and makes it if it is not there. With mount.ErrHangs it returns a Root too, which works once its
// file system answers.
func Open(dir string) (*Root, error) {
	path, err := filepath.Abs(dir)
	b := &Root{path: path, mount: mount.At(path)}
	var root *os.Root
	if err == nil {
		root, err = b.open()
	}
	if err != nil {
		return b, fmt.Errorf("--backup-root: %w", err)
	}
	return b, root.Close()
}

func (b *Root) open() (*os.Root, error) {
	if err := b.mount.Check(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(b.path, 0o700); err != nil {
		return nil, err
	}
	return os.OpenRoot(b.path)
}

// failed is the error of a disk, rather than of a name.
func failed(err error) error {
	return fmt.Errorf("%w: backup directory: %w", cache.ErrUnavailable, err)
}

// Why a backup cannot be where a client wants it, though its name is valid.
var (
	ErrExists = errors.New("the backup path is in use")
	ErrNoRoot = errors.New("this server has no usable backup directory")
)

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cache.ErrInvalid, fmt.Sprintf(format, args...))
}

// Path returns the directory, "" if there is none.
func (b *Root) Path() string { return b.path }

// List returns all backups.
func (b *Root) List() ([]cache.BackupInfo, error) {
	if b.unusable != nil {
		return nil, nil
	}
	if err := b.mount.Check(); err != nil {
		return nil, failed(err)
	}
	return cache.ListBackups(b.path)
}

// maxBackupPathBytes is well below what file systems allow for a path, so that
// the files of the backup fit below it.
const maxBackupPathBytes = 512

// local returns a path as one below the root. An absolute path must lie inside it.
func (b *Root) local(path string) (name string, err error) {
	if b.unusable != nil {
		return "", fmt.Errorf("%w; set --backup-root (backup.root): %v", ErrNoRoot, b.unusable)
	}
	if path == "" || len(path) > maxBackupPathBytes || strings.ContainsFunc(path, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return "", invalidf("path: expected a name of 1 to %d bytes without control characters", maxBackupPathBytes)
	}
	if strings.Contains(path, "://") {
		return "", invalidf("path %q is a URL, which is not supported; use a name below the backup root", path)
	}
	name = filepath.Clean(filepath.FromSlash(path))
	if filepath.IsAbs(name) {
		name, err = filepath.Rel(b.path, name)
	}
	if err != nil || name == "." || !filepath.IsLocal(name) {
		return "", b.outside(path)
	}
	return name, nil
}

// Existing returns the directory of a backup that is there.
func (b *Root) Existing(path string) (name, dir string, err error) {
	if name, err = b.local(path); err != nil {
		return "", "", err
	}
	root, err := b.open()
	if err != nil {
		return "", "", failed(err)
	}
	defer root.Close()
	if found, err := isBackup(root, name); err != nil {
		return "", "", err
	} else if !found {
		return "", "", fmt.Errorf("%w: no backup %q under %s on this server", cache.ErrNotFound, path, b.path)
	}
	return filepath.ToSlash(name), filepath.Join(b.path, name), nil
}

// Resolve returns the directory of a new backup, whose parents it makes. path
// is relative to the root; an absolute path must lie inside it.
func (b *Root) Resolve(path string) (name, dir string, err error) {
	if name, err = b.local(path); err != nil {
		return "", "", err
	}
	for part := range strings.SplitSeq(filepath.ToSlash(name), "/") {
		if part != strings.TrimSpace(part) {
			return "", "", invalidf("path %q: a name must not start or end with a space", path)
		}
	}
	root, err := b.open()
	if err != nil {
		return "", "", failed(err)
	}
	defer root.Close()
	for above := filepath.Dir(name); above != "."; above = filepath.Dir(above) {
		if found, err := isBackup(root, above); err != nil {
			return "", "", err
		} else if found {
			return "", "", fmt.Errorf("%w: path %q is inside the backup %q", ErrExists, path, filepath.ToSlash(above))
		}
	}
	if err := root.MkdirAll(filepath.Dir(name), 0o700); ofDisk(err) {
		return "", "", failed(err)
	} else if errors.As(err, new(syscall.Errno)) {
		return "", "", invalidf("path %q: cannot create the directory: %v", path, err)
	} else if err != nil {
		return "", "", b.outside(path)
	}
	switch _, err := root.Lstat(name); {
	case err == nil:
		return "", "", fmt.Errorf("%w: path %q already exists; use a new name for each backup", ErrExists, path)
	case ofDisk(err):
		return "", "", failed(err)
	case !errors.Is(err, fs.ErrNotExist):
		return "", "", invalidf("path: %v", err)
	}
	return filepath.ToSlash(name), filepath.Join(b.path, name), nil
}

// isBackup reports whether a directory has a backup, or the beginning of one that was never finished.
func isBackup(root *os.Root, name string) (bool, error) {
	for _, file := range []string{"MANIFEST.json", "shard-0000.stream"} {
		if _, err := root.Lstat(filepath.Join(name, file)); err == nil {
			return true, nil
		} else if ofDisk(err) {
			return false, failed(err)
		}
	}
	return false, nil
}

// ofDisk reports whether err comes from the file system and would meet any name.
func ofDisk(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	ofName := []syscall.Errno{syscall.ENOTDIR, syscall.ELOOP, syscall.ENAMETOOLONG, syscall.EINVAL, syscall.EILSEQ}
	if runtime.GOOS == "windows" {
		ofName = append(ofName, 123, 206, 267) // ERROR_INVALID_NAME, ERROR_FILENAME_EXCED_RANGE, ERROR_DIRECTORY
	}
	return ok && !errors.Is(errno, fs.ErrNotExist) && !errors.Is(errno, fs.ErrExist) && !slices.Contains(ofName, errno)
}

func (b *Root) outside(path string) error {
	advice := "change --backup-root (backup.root)"
	dir := filepath.Dir(path)
	below, _ := filepath.Rel(b.path, dir) // then a symbolic link leads out
	if filepath.IsAbs(dir) && !filepath.IsLocal(below) && dir != filepath.Dir(dir) {
		advice = "restart the server with --backup-root " + dir + " (backup.root)"
	}
	return invalidf("path %q is outside the backup root %s; use a relative name, or %s", path, b.path, advice)
}
