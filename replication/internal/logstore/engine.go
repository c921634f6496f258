package logstore

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

// The engine is tuned for entries that are appended, rarely read and soon removed.
const (
	// maxMemTableBytes is the largest memtable size. Each write-ahead log, of which several may be on disk, is as large as a
	// memtable. minMemTableBytes is the smallest size at which the engine works sensibly.
	maxMemTableBytes = 16 << 20
	minMemTableBytes = 64 << 10
	blockCacheBytes  = 8 << 20
	// memTablesInCache is how many memtables' worth of bytes are added to the block cache, because the engine reserves the memory
	// of its memtables from that cache.
	memTablesInCache = 2
	// memTablesBeforeStall bounds memtables that wait for their flush.
	memTablesBeforeStall = 4
	// neverStallL0 disables the engine's write stall for too many L0 files. Only a compaction could end such a stall, and a fenced
	// store runs no compactions.
	neverStallL0 = 1 << 20
	// l0Sublevels is how many flushed memtables may pile up in L0 before they are merged into the level below. onlyLevelBytes is
	// so large that this is the only other level. Few, large merges write the least. In exchange, reads of old entries, which are
	// rare, consult more files.
	l0Sublevels    = 10
	onlyLevelBytes = 64 << 30
	// minFileBytes is the engine's default size of a file in L0, which doubles with each level.
	minFileBytes = 2 << 20
	// logBytesPerSync makes the kernel write a long batch out while it is
	// still being appended, so that the fsync at its end is short.
	logBytesPerSync = 512 << 10
)

// fileBound returns the key at which a table file that begins with start must end, or nil if there is no limit. It keeps the entries
// of different replicas in different files. Files with newer entries then do not overlap files with older ones, so compactions move
// most files instead of rewriting them, and a truncation drops whole files.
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
	for i := range opts.TargetFileSizes { // every file costs syncs, which delay the syncs of new entries
		opts.TargetFileSizes[i] = max(memTableBytes, minFileBytes<<i)
	}
	opts.Experimental.DisableIngestAsFlushable = func() bool { return true } // keeps excises out of the write-ahead log
	opts.Experimental.SpanPolicyFunc = func(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
		return pebble.SpanPolicy{}, fileBound(start), nil
	}
	// Most entries are removed too soon for compression to pay off, and the write-ahead log is never compressed anyway.
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	return opts
}
