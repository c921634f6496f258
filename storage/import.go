package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/stream"
)

const (
	// importPrefix starts the names of the temporary directories in which imports build their data files, next to the engine's
	// directory.
	importPrefix = "import-"

	// importTableBytes is the size at which an import starts its next data file. It matches the engine's files in the last level.
	importTableBytes = 64 << 20

	// importSyncBytes limits how much of a data file may remain unsynced in the page cache.
	importSyncBytes = 1 << 20

	// importLevel is the engine's last level. Imported files end up there, so they use its block size and compression.
	importLevel = 6

	// importCheckEvery is the number of entries between two checks of the free space. That is 16 MiB with the longest values.
	importCheckEvery = 4
)

// Import replaces the contents of a shard with a stream that Export has written. It first reads and verifies the whole stream,
// and changes nothing if there is any fault. The error then wraps ErrCorrupt and describes the corruption, or wraps ErrInvalid if the
// stream is intact but has a different shard, shard count or format. The replacement is atomic, and durable when Import returns. It
// needs only a few blocks of memory regardless of the shard's size, and as much free disk space as the shard takes.
//
// The shard must not be written during the import. Older snapshots become invalid for this shard, and return ErrUnavailable for it.
// See Snapshot.Protect for the exception.
func (s *Store) Import(ctx context.Context, shard base.ShardID, r io.Reader) (info StreamInfo, err error) {
	if err := s.checkShard(shard); err != nil {
		return StreamInfo{}, err
	}
	if err := s.checkImportSpace(ctx); err != nil {
		return StreamInfo{}, targetError(err)
	}
	sr, err := stream.NewReader(r)
	if err != nil {
		return StreamInfo{}, err
	}
	if err := s.checkHeader(sr.Header(), shard); err != nil {
		return StreamInfo{}, err
	}
	b, err := s.newTableBuilder(ctx, s.cfg.Durability == Volatile)
	if err != nil {
		return StreamInfo{}, targetError(err)
	}
	defer b.cleanUp()
	if s.hasProtected() {
		b.deleteFrom = keyenc.AppendShardStart(nil, shard)
	}
	err = readEntries(ctx, sr, func(key, value []byte) error { return targetError(b.add(ctx, key, value)) })
	if err == nil {
		err = targetError(b.closeTable(keyenc.AppendShardEnd(nil, shard)))
	}
	if err == nil {
		err = targetError(s.replaceShard(ctx, shard, b))
	}
	if err != nil {
		return StreamInfo{}, err
	}
	return sr.Info(), nil
}

// checkImportSpace returns an error if the disk is full. A Volatile store, which holds replicas, waits for space instead, because
// the leader would otherwise resend the same snapshot repeatedly.
func (s *Store) checkImportSpace(ctx context.Context) error {
	for {
		err := s.Writable()
		if s.cfg.Durability != Volatile || !errors.Is(err, base.ErrNoSpace) {
			return err
		}
		select {
		case <-ctx.Done():
			return base.ContextEndedError(ctx)
		case <-s.stop:
			return errClosed()
		case <-time.After(diskPollInterval):
		}
	}
}

// importError marks a failure of the importing store, as opposed to a fault in the stream.
type importError struct{ cause error }

func (e *importError) Error() string { return e.cause.Error() }
func (e *importError) Unwrap() error { return e.cause }

// targetError marks err, if it is not nil, as a failure of the importing store.
func targetError(err error) error {
	if err == nil {
		return nil
	}
	return &importError{diskio.Typed("import", err)}
}

// checkShard returns an error if the store has no such shard.
func (s *Store) checkShard(shard base.ShardID) error {
	if shard != NodeShard && shard != base.CatalogShard && int(shard) >= s.id.Shards {
		return fmt.Errorf("%w: shard %d of %d", base.ErrInvalid, shard, s.id.Shards)
	}
	return nil
}

// checkHeader returns an error if a stream has a different format, shard or shard count than expected.
func (s *Store) checkHeader(h stream.Header, shard base.ShardID) error {
	switch {
	case h.DataFormat != FormatVersion:
		return fmt.Errorf("%w: the stream has data format %d, only %d is supported", base.ErrInvalid, h.DataFormat, FormatVersion)
	case h.Shard != shard:
		return fmt.Errorf("%w: the stream is for shard %d, not %d", base.ErrInvalid, h.Shard, shard)
	case int(h.Shards) != s.id.Shards:
		return fmt.Errorf("%w: the stream is from a store with %d shards, not %d", base.ErrInvalid, h.Shards, s.id.Shards)
	}
	return nil
}

// replaceShard replaces the contents of a shard with the data files of b.
func (s *Store) replaceShard(ctx context.Context, shard base.ShardID, b *tableBuilder) error {
	// Flush first. If a memtable still held keys of the shard, the engine would only log the ingestion, and perform it later.
	if err := s.Flush(ctx); err != nil {
		return err
	}
	span := pebble.KeyRange{Start: keyenc.AppendShardStart(nil, shard), End: keyenc.AppendShardEnd(nil, shard)}
	s.replaceLock <- struct{}{}
	defer func() { <-s.replaceLock }()
	return s.replacing("import", shard, func() error {
		if b.deleteFrom != nil {
			return s.db.Ingest(ctx, b.paths)
		}
		defer s.replaced.begin(shard)()
		_, err := s.db.IngestAndExcise(ctx, b.paths, nil, nil, span)
		return err
	})
}

// tableBuilder writes the entries of one shard into data files, outside of
// the engine.
type tableBuilder struct {
	s     *Store
	fs    *diskio.GuardFS // has its own fence, so a disk error fails only this import
	done  func() bool     // stops watching the import's context
	dir   string
	opts  sstable.WriterOptions
	w     *sstable.Writer // the open file, or nil
	paths []string        // all files, the open one included
	added int             // the number of entries added
	// deleteFrom is not nil if the files must delete the old entries with range tombstones, which keeps older snapshots valid.
	// It is the key at which the next file's tombstone starts.
	deleteFrom []byte
}

// newTableBuilder returns a builder. If waits is true, it waits for space on a full disk (see checkImportSpace).
func (s *Store) newTableBuilder(ctx context.Context, waits bool) (*tableBuilder, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	opts := engineOptions(s.cfg, s.cache)
	opts.EnsureDefaults()
	fs := diskio.NewGuardFS(s.cfg.FS, diskio.GuardConfig{Fence: diskio.NewFence(), WaitForSpace: waits, SpaceInterval: diskPollInterval})
	fs.Retry(waits)
	b := &tableBuilder{s: s, fs: fs, done: context.AfterFunc(ctx, fs.Release), opts: opts.MakeWriterOptions(importLevel, s.db.TableFormat())}
	b.dir = b.fs.PathJoin(s.cfg.Dir, importPrefix+base.NewRequestID().String())
	if err := cmp.Or(fs.MkdirAll(b.dir, 0o700), fs.Fence.Err()); err != nil {
		b.cleanUp()
		return nil, err
	}
	return b, nil
}

// add adds an entry, if there is space.
func (b *tableBuilder) add(ctx context.Context, key, value []byte) error {
	if b.added%importCheckEvery == 0 {
		if err := cmp.Or(b.fs.Fence.Err(), b.s.checkImportSpace(ctx)); err != nil {
			return err
		}
	}
	b.added++
	if b.w != nil && b.w.Raw().EstimatedSize() >= importTableBytes {
		if err := b.closeTable(key); err != nil {
			return err
		}
	}
	if b.w == nil {
		if err := b.openTable(); err != nil {
			return err
		}
	}
	return b.w.Set(key, value)
}

func (b *tableBuilder) openTable() error {
	path := b.fs.PathJoin(b.dir, fmt.Sprintf("%06d%s", len(b.paths), tableSuffix))
	f, err := b.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	b.paths = append(b.paths, path)
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: importSyncBytes})
	b.w = sstable.NewWriter(objstorageprovider.NewFileWritable(f), b.opts)
	return nil
}

// closeTable finishes the open file and makes it durable. end is an exclusive upper bound of its keys.
func (b *tableBuilder) closeTable(end []byte) error {
	if b.deleteFrom != nil {
		if b.w == nil { // the stream is empty
			if err := b.openTable(); err != nil {
				return err
			}
		}
		end = slices.Clone(end)
		if err := b.w.DeleteRange(b.deleteFrom, end); err != nil { // does not delete the entries of the same ingestion
			return err
		}
		b.deleteFrom = end
	}
	if b.w == nil {
		return nil
	}
	w := b.w
	b.w = nil
	return cmp.Or(w.Close(), b.fs.Fence.Err()) // after the fence has tripped, writes only appear to succeed
}

// cleanUp removes the temporary directory, with any files that the engine has not ingested.
func (b *tableBuilder) cleanUp() {
	b.done()
	b.fs.Release()
	if b.w != nil {
		_ = b.w.Close()
	}
	_ = b.s.cfg.FS.RemoveAll(b.dir)
}

// removeStaleImports removes the files of imports that a crash interrupted. The directory must be locked, with no import running.
func removeStaleImports(cfg Config) {
	names, err := cfg.FS.List(cfg.Dir)
	if err != nil {
		return // opening the engine will report the error
	}
	for _, name := range names {
		if !strings.HasPrefix(name, importPrefix) {
			continue
		}
		if err := cfg.FS.RemoveAll(cfg.FS.PathJoin(cfg.Dir, name)); err != nil {
			cfg.Logger.Warn("failed to remove the files of an interrupted import", "name", name, "error", err)
		}
	}
}
