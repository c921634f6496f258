package logstore

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

// How the engine is tuned: entries are appended, rarely read and soon removed.
const (
	// maxMemTableBytes is the largest memtable. The write-ahead logs of the engine, of which several
	// may be on the disk, have the same size. minMemTableBytes is the least with which the engine works
	// sensibly.
	maxMemTableBytes = 16 << 20
	minMemTableBytes = 64 << 10
	blockCacheBytes  = 8 << 20
	// memTablesInCache is how many memtables the block cache has room for
	// beside the blocks: the engine takes the memory of memtables out of it.
	memTablesInCache = 2
	// memTablesBeforeStall bounds memtables that wait for their flush.
	memTablesBeforeStall = 4
	// neverStallL0 turns the engine's own L0 stall off, which only a
	// compaction could end; a fenced store runs none.
	neverStallL0 = 1 << 20
	// l0Sublevels is how many generations of flushed memtables are collected
	// before they are merged into the level below, and onlyLevelBytes keeps
	// that the only one, so few and large merges write the least. Reads of old
	// entries, which are rare, look at more files instead.
	l0Sublevels    = 10
	onlyLevelBytes = 64 << 30
	// minFileBytes is the engine's default size of a file in L0, which doubles with each level.
	minFileBytes = 2 << 20
	// logBytesPerSync makes the kernel write a long batch out while it is
	// still being appended, so that the fsync at its end is short.
	logBytesPerSync = 512 << 10
)

// fileBound returns where a file of the engine that begins with a key ends at the latest; nil if anywhere. A file has entries of one
// replica only. So newer entries are in other files than older ones: compactions move most files instead of writing them again, and a
// truncation drops whole ones.
func fileBound(start []byte) []byte {
	switch {
	case len(start) == 0 || start[0] < kindEntry:
		return []byte{kindEntry}
	case start[0] > kindEntry || len(start) < nodeKeyLen:
		return nil
	}
	return append(bytes.Clone(start[:nodeKeyLen]), afterIndexes...)
}

func engineOptions(memTableBytes int64, cache *pebble.Cache) *pebble.Options {
	opts := &pebble.Options{
		Cache:                       cache,
		FormatMajorVersion:          pebble.FormatValueSeparation, // see package storage
		MemTableSize:                uint64(memTableBytes),
		MemTableStopWritesThreshold: memTablesBeforeStall,
		L0StopWritesThreshold:       neverStallL0,
		L0CompactionThreshold:       l0Sublevels,
		LBaseMaxBytes:               onlyLevelBytes,
		WALBytesPerSync:             logBytesPerSync,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 2 },
	}
	for i := range opts.TargetFileSizes { // every file costs syncs, which delay those of new entries
		opts.TargetFileSizes[i] = max(memTableBytes, minFileBytes<<i)
	}
	opts.Experimental.DisableIngestAsFlushable = func() bool { return true } // keeps excises out of the write-ahead log
	opts.Experimental.SpanPolicyFunc = func(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
		return pebble.SpanPolicy{}, fileBound(start), nil
	}
	// Most entries are removed before anything would be gained by compressing
	// them, and the engine's log is never compressed.
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	return opts
}
