package storage

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/diskio"
)

const (
	// garbageInterval is how often the store decides whether to start a pass of garbage collection, which compacts all data.
	garbageInterval = time.Minute
	// A pass starts once garbage is 1/garbageShare of the data, and at least minGarbageBytes. It therefore rewrites at most
	// garbageShare bytes for each byte that was deleted or flushed.
	garbageShare, minGarbageBytes = 4, 4 << 20
	// pieceBytes is how much of the last level one step of a pass covers. Close waits for at most one step.
	pieceBytes = 256 << 20
	// bytesPerWastedStep is the garbage that is counted for each iterator step that a scan wastes, so that small deleted keys
	// also trigger a pass if they slow scans down. One step takes longer than compacting this many bytes.
	bytesPerWastedStep = 2
	// These convert the costs of a scan into the bytes that a compaction processes in the same time. bytesPerSkip is the cost of
	// skipping an old version of a key, and bytesPerSeek the cost of a seek in one more level.
	bytesPerSkip, bytesPerSeek = 128, 1 << 10
)

// collector is the state of garbage collection on a quiet store. The engine compacts in response to flushes, so without writes
// it would keep deleted, expired and overwritten values forever. Only the reclaim goroutine uses it.
type collector struct {
	checked time.Time
	written int64 // the value of Store.written at the last check
	quiet   bool  // less than one memtable was written between the last two checks
	floor   int64 // the part of the engine's garbage estimate that the last pass could not remove

	flushed time.Time // when flushWasted last flushed

	next      []byte // the key at which the running pass continues; nil if no pass is running
	forScans  bool   // the pass was started by scansJustifyPass, so it also runs while the store is busy
	notBefore time.Time
	older     olderSnapshots
}

// collectGarbage starts a pass if one is due, and compacts the next piece of the running pass.
func (s *Store) collectGarbage(ctx context.Context, c *collector) error {
	began := time.Now()
	if began.Sub(c.checked) >= garbageInterval {
		written := s.written.Load()
		c.checked, c.written, c.quiet = began, written, written-c.written < s.cfg.MemTableBytes
		if c.quiet && c.next == nil && s.worthCollecting(c) {
			c.next, c.older = spanOf(0).Start, olderSnapshots{}
			c.older.note(&s.open, s.deletions.Load())
			s.deadBytes.Store(0)
		}
	}
	if c.next == nil && s.scansJustifyPass() {
		c.next, c.older, c.forScans = spanOf(0).Start, olderSnapshots{}, true
	}
	mayRun := c.next != nil && (c.quiet || c.forScans)
	if !mayRun || began.Before(c.notBefore) || s.fs.Backoff.Paused() || !c.older.over(&s.open) {
		return nil
	}
	piece, last, err := s.nextPiece(c.next)
	fits := err == nil && s.hasRoomForPiece()
	if fits {
		err = s.compactSpan(ctx, piece)
	}
	c.next, c.notBefore = piece.End, time.Now().Add(reclaimPauseFactor*time.Since(began))
	if last || !fits || err != nil {
		c.next, c.floor, c.forScans = nil, s.garbage(), false
		s.scanDebt.Store(0)
	}
	return err
}

// scansJustifyPass reports whether scans have lost as much time to the engine's upper levels as it would take to merge those into
// the last level. In addition, the upper levels must hold 1/garbageShare of the data, which limits the extra writes, and the engine
// must be keeping up with its own compactions.
func (s *Store) scansJustifyPass() bool {
	m, total := s.metrics.Last(), s.tableBytes()
	upper := total - m.Levels[len(m.Levels)-1].AggregateSize()
	if upper < max(total/garbageShare, minGarbageBytes) || m.Levels[0].Sublevels > l0SlowFrom {
		s.scanDebt.Store(0)
		return false
	}
	return s.scanDebt.Load() >= total
}

// worthCollecting reports whether enough of the store is garbage. It uses two estimates. The engine's survives a restart, but
// omits deletes that are still in a memtable. The store's own count, deadBytes, includes those.
func (s *Store) worthCollecting(c *collector) bool {
	estimate := s.garbage()
	c.floor = min(c.floor, estimate)
	least := max(s.tableBytes()/garbageShare, minGarbageBytes)
	if estimate-c.floor >= least {
		return true
	}
	dead := s.deadBytes.Load()
	if dead < least {
		return false
	}
	levels, err := s.tables()
	var uncompressed uint64 // dead counts uncompressed bytes too
	for _, file := range slices.Concat(levels...) {
		uncompressed += file.TableStats.RawKeySize + file.TableStats.RawValueSize
	}
	return err == nil && dead >= int64(uncompressed/garbageShare)
}

// tableBytes returns the size of all data files as of the last check of the engine.
func (s *Store) tableBytes() int64 {
	m := s.metrics.Last()
	total := m.Total()
	return total.AggregateSize()
}

// hasRoomForPiece reports whether a step can write its output without touching the disk reserve. Any step may rewrite L0 and the
// level below it.
func (s *Store) hasRoomForPiece() bool {
	disk, m := s.disk.Load(), s.metrics.Last()
	output := min(s.tableBytes(), m.Levels[0].AggregateSize()+2*baseBytes(s.cfg.MemTableBytes)+2*pieceBytes)
	return disk == nil || disk.free-disk.reserve >= output
}

// nextPiece returns a span that begins at start and covers about pieceBytes of the last level, and whether it is the last one.
func (s *Store) nextPiece(start []byte) (piece pebble.KeyRange, last bool, err error) {
	piece = pebble.KeyRange{Start: start, End: spanOf(NodeShard).End}
	levels, err := s.tables(pebble.WithKeyRangeFilter(piece.Start, piece.End))
	if err != nil {
		return piece, true, err
	}
	var size uint64
	for _, file := range levels[len(levels)-1] {
		if size >= pieceBytes && bytes.Compare(file.Smallest.UserKey, start) > 0 {
			return pebble.KeyRange{Start: start, End: bytes.Clone(file.Smallest.UserKey)}, false, nil
		}
		size += file.Size
	}
	return piece, true, nil
}

// tables lists the data files by level.
func (s *Store) tables(opts ...pebble.SSTablesOption) (levels [][]pebble.SSTableInfo, err error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	defer diskio.RecoverPanic(s.cfg.Logger, "list the data files", &err)
	levels, err = s.db.SSTables(opts...)
	return levels, s.ioError("list the data files", err)
}

// flushWasted flushes the memtable once scans have stepped over many deleted or overwritten entries. The next write would do the
// same (see rotateMemTable), but an idle store has no writes.
func (s *Store) flushWasted(ctx context.Context, c *collector) error {
	if s.wasted.Load() <= maxWastedSteps || time.Since(c.flushed) < wasteInterval {
		return nil
	}
	if last := s.rotated.Load(); last != nil && time.Since(last.at) < wasteInterval {
		return nil
	}
	c.flushed = time.Now()
	s.forgetWasted()
	return s.Flush(ctx)
}

// forgetWasted resets the count of wasted steps, and adds them to the garbage that triggers the next pass.
func (s *Store) forgetWasted() {
	s.deadBytes.Add(bytesPerWastedStep * s.wasted.Swap(0))
}
