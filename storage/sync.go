package storage

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/diskio"
)

// Applied returns a counter that increases with every change. Passing it to SyncTo makes all changes before this call durable.
func (s *Store) Applied() uint64 { return s.applied.Load() }

// Sync makes all previously applied changes durable. With a log that takes one fsync, and without one a flush. Concurrent callers
// share the fsync or flush. For an in-memory store, Sync does nothing.
func (s *Store) Sync() error { return s.SyncTo(s.applied.Load()) }

// SyncTo is like Sync, for the changes up to a result of Applied. A store without a log returns at once if it has already flushed
// these changes.
func (s *Store) SyncTo(applied uint64) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	switch {
	case s.cfg.inMemory:
		return nil
	case s.cfg.Durability == Volatile:
		return s.flushTo(applied)
	}
	return s.syncLog()
}

// flushTo flushes, unless all changes up to applied are already in data files. A running flush may have started before the caller's
// changes, so all callers that wait for it share the next flush.
func (s *Store) flushTo(applied uint64) error {
	if s.isFlushed(applied) {
		return s.fence.Err()
	}
	select {
	case s.flushing <- struct{}{}:
		defer func() { <-s.flushing }()
	case <-s.fence.Tripped():
	}
	if err := s.fence.Err(); err != nil || s.isFlushed(applied) {
		return err
	}
	return s.flush(context.Background())
}

// syncLog appends an empty record to the log and syncs it. The log is sequential, so that makes all earlier records durable.
func (s *Store) syncLog() (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "sync", &err)
	if err := s.db.LogData(nil, pebble.Sync); err != nil {
		return s.ioError("sync", err)
	}
	return s.fence.Err()
}
