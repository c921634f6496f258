package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
)

// runScrubber runs the scrubber, which checks the store's files, until the store is closed or fenced.
func (s *Store) runScrubber() {
	ctx, cancel := s.untilUnusable(context.Background())
	defer cancel()
	p := diskio.Scrubber{FS: s.fs, DB: s.db, Kept: []*diskio.SmallFileCache{s.cfg.kept}, Findings: &s.findings}
	if s.cfg.keys != nil {
		p.Kept = append(p.Kept, &s.cfg.keys.File)
	}
	p.Run(ctx)
}

// Findings returns the results of the scrubbers of the data directory, including the scrubber of the Raft log.
func (s *Store) Findings() *diskio.Findings { return &s.findings }

// Damage describes the fault of DamagedFile for an operator. It returns "" if there is no such file.
func (s *Store) Damage() string {
	found := s.findings.First()
	switch damaged, unreadable := s.events.DamagedFile(), s.UnreadableFile(); {
	case damaged != "":
		return "the data file " + damaged + " is corrupt; calls, backups and expiry cleanup that need it will fail"
	case unreadable != "":
		return "the disk failed to read the data file " + unreadable + "; the node retries every minute and resolves this alert on success"
	case found.Path != "":
		return fmt.Sprintf("the file %s %s, so the next start or later reads may fail; try to take a backup before the node stops", found.Path, found.Fault)
	}
	return ""
}

// DamagedFile returns the path of a faulty file, or "". In order of preference, that is a data file in which a read has found
// corruption since the store was opened, UnreadableFile, or a file in Findings.
func (s *Store) DamagedFile() string {
	return cmp.Or(s.events.DamagedFile(), s.UnreadableFile(), s.findings.First().Path)
}

// UnreadableFile returns the path of a data file that the disk has failed to read, or "". A successful Recheck clears it.
func (s *Store) UnreadableFile() string { return s.fs.Unreadable.File() }

// Recheck verifies a file that DamagedFile has returned, possibly before a restart. If the file still exists and is corrupt or
// unreadable, DamagedFile returns it again. An error means that the state of the file is unknown.
func (s *Store) Recheck(ctx context.Context, path string) error {
	if !strings.HasSuffix(path, tableSuffix) {
		return nil // Open has already read all files other than tables
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	name := s.cfg.FS.PathBase(path)
	path = s.cfg.FS.PathJoin(s.cfg.Dir, engineDir, name)
	switch err := s.fs.CheckTable(ctx, name, 0); {
	case s.fs.Unreadable.Note(path, err):
		return nil
	case pebble.IsCorruptionError(err), errors.Is(err, base.ErrCorrupt):
		s.events.NoteDamage(path)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	s.fs.Unreadable.Forget(path)
	return nil
}
