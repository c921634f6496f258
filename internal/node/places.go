package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
)

// apart refuses that a backup lies in a data directory, whose next start would remove it, or a data
// directory in a backup, which would not be sound any more.
func apart(data, backup string) error {
	if data == "" || backup == "" {
		return nil
	}
	d, b := resolved(data), resolved(backup)
	switch {
	case d == b:
		return fmt.Errorf("%w: %s cannot be a data directory and a backup; name another directory", base.ErrInvalid, data)
	case Inside(b, d):
		return fmt.Errorf("%w: the backup %s lies in the data directory %s; name a directory outside of it", base.ErrInvalid, backup, data)
	case Inside(d, b):
		return fmt.Errorf("%w: the data directory %s lies in the backup %s; name a directory outside of it", base.ErrInvalid, data, backup)
	}
	return nil
}

// notInABackup refuses a place for a backup inside of another one, which could not be restored then.
func notInABackup(dir string) error {
	for at := resolved(dir); at != filepath.Dir(at); {
		if at = filepath.Dir(at); backups.Shards(at) > 0 {
			return fmt.Errorf("%w: %s lies in the backup %s; name a directory outside of it", base.ErrInvalid, dir, at)
		}
	}
	return nil
}

// resolved returns the absolute path without links, as far as there is anything yet.
func resolved(path string) string {
	abs, err := filepath.Abs(path)
	if err != nil {
		return filepath.Clean(path)
	}
	for rest := ""; ; {
		if real, err := filepath.EvalSymlinks(abs); err == nil {
			return filepath.Join(real, rest)
		}
		parent := filepath.Dir(abs)
		if parent == abs {
			return filepath.Join(abs, rest)
		}
		abs, rest = parent, filepath.Join(filepath.Base(abs), rest)
	}
}

// Inside reports whether an absolute path is dir or below it.
func Inside(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(os.PathSeparator))
}
