package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// KeepReserve wraps from, the source of a backup into dir, so that the backup cannot use up this store's disk reserve. If dir is on
// the same disk, the export fails with ErrNoSpace when the free space falls to the reserve. A backup to another disk is not
// restricted, because a full disk is a good reason to take one.
func (s *Store) KeepReserve(from Source, dir string) Source {
	if !diskio.SameDisk(s.cfg.Dir, nearestExistingDir(dir)) {
		return from
	}
	return reservedSource{from, s}
}

// nearestExistingDir returns dir if it exists, and otherwise its nearest existing ancestor.
func nearestExistingDir(dir string) string {
	dir = filepath.Clean(dir)
	for {
		if _, err := os.Stat(dir); err == nil || filepath.Dir(dir) == dir {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

type reservedSource struct {
	Source
	s *Store
}

// Export implements Source.
func (s reservedSource) Export(ctx context.Context, shard base.ShardID, w io.Writer) (StreamInfo, error) {
	if errors.Is(s.s.Writable(), base.ErrNoSpace) {
		s.s.recheckDisk(ctx)
	}
	return s.Source.Export(ctx, shard, reservedWriter{w, s.s})
}

type reservedWriter struct {
	io.Writer
	s *Store
}

// Write implements io.Writer.
func (w reservedWriter) Write(p []byte) (int, error) {
	if err := w.s.Writable(); errors.Is(err, base.ErrNoSpace) {
		return 0, fmt.Errorf("the backup is on the same disk as the data: %w", err)
	}
	return w.Writer.Write(p)
}
