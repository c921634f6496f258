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
	// garbageInterval is how often the store decides whether to start a pass.
	garbageInterval = time.Minute
	// A pass starts once garbage is a garbageShare-th of the data and at least minGarbageBytes. It therefore rewrites at most
	// garbageShare bytes for each byte that was deleted or flushed.
	garbageShare, minGarbageBytes = 4, 4 << 20
	// pieceBytes is how much of the last level one step of a pass covers. Close waits for at most one step.
	pieceBytes = 256 << 20
	// bytesPerWastedStep converts the work of scans into garbage, so that small deleted keys that slow scans down are compacted
	// away too. One step takes longer than compacting this many bytes.
	bytesPerWastedStep = 2
	// Compacting bytesPerSkip takes as long as a scan needs to pass an old version of a key, and bytesPerSeek as long as a seek in
	// one more level.
	bytesPerSkip, bytesPerSeek = 128, 1 << 10
)

// collector is the state of garbage collection on a quiet store. The engine compacts in response to flushes, so without writes
// it would keep deleted, expired and overwritten values forever. Only the reclaim goroutine uses it.
type collector struct {
	checked time.Time
	written int64 // Store.written at that time
	quiet   bool  // less than a memtable was written in the interval before
	floor   int64 // the part of the engine's garbage estimate that the last pass could not remove

	flushed time.Time // by flushWasted

	next      []byte // where the running pass continues; nil if none runs
	forScans  bool   // scans have paid for the running pass, so it does not wait for a quiet store
	notBefore time.Time
	older     olderSnapshots
}

// collectGarbage starts a pass if that is due, and compacts the next piece of a running one.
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
	if c.next == nil && s.scansHavePaid() {
		c.next, c.older, c.forScans = spanOf(0).Start, olderSnapshots{}, true
	}
	mayRun := c.next != nil && (c.quiet || c.forScans)
	if !mayRun || began.Before(c.notBefore) || s.fs.Backoff.Holds() || !c.older.over(&s.open) {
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

// scansHavePaid reports whether scans have lost as much time to the upper levels as merging those into the last one takes. The upper
// levels must also hold a garbageShare-th of the data, which bounds the extra writes, and the engine must not be behind with its own compactions.
func (s *Store) scansHavePaid() bool {
	m, total := s.metrics.Last(), s.tableBytes()
	upper := total - m.Levels[len(m.Levels)-1].AggregateSize()
	if upper < max(total/garbageShare, minGarbageBytes) || m.Levels[0].Sublevels > l0SlowFrom {
		s.scanDebt.Store(0)
		return false
	}
	return s.scanDebt.Load() >= total
}

// worthCollecting reports whether enough of the store is garbage. The engine's estimate survives a restart, but knows nothing of
// deletes that are still in a memtable. The store's own count knows those.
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
	var uncompressed uint64 // as dead is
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

// flushWasted flushes the memtable once scans have stepped over many dead entries. A write does the same, but there may be none.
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

// forgetWasted resets the count of wasted steps, and credits them to the next pass.
func (s *Store) forgetWasted() {
	s.deadBytes.Add(bytesPerWastedStep * s.wasted.Swap(0))
}
