package storage

import (
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/distributedcache/cache/internal/diskio"
)

// How the engine is tuned.
const (
	blockBytes      = 8 << 10   // a point read decompresses one block
	indexBlockBytes = 128 << 10 // larger ones keep indexes one level deep
	bloomBits       = 10        // about 1 % false positives

	// memTablesBeforeStall bounds memtables that wait for their flush.
	memTablesBeforeStall = 3
	// memTablesInCache is how many memtables the block cache has room for
	// beside the blocks: the engine takes the memory of memtables out of the
	// cache, and without this room two of them could leave nothing for blocks.
	memTablesInCache = 2
	// memTablesInBase is how many memtables fit into the level below L0. It takes them all at once when L0 is compacted, and
	// is rewritten each time: if it had room for one, twice as much would be written in all.
	memTablesInBase, minBaseBytes = 4, 64 << 20
	// A flush writes about filesPerMemTable files, and file sizes double with each level. Every file costs several syncs, which
	// delay those of the log. A compaction needs free space for about ten files, so they must not be too large either.
	filesPerMemTable                              = 8
	minTableBytes, maxL0TableBytes, maxTableBytes = 2 << 20, 8 << 20, 64 << 20
	// neverStallL0 turns the engine's own L0 stall off: it can only be left
	// by a compaction, which a fenced store does not run. See watchL0.
	neverStallL0 = 1 << 20

	// The engine keeps between minOpenFiles and maxOpenFiles data files open, a quarter of what the process may. A read of another
	// file has to open it and to read its properties. 100 GB are some 2,500 files.
	minOpenFiles, maxOpenFiles = 1000, 16_384

	tableSuffix = ".sst" // of data files
)

// engineOptions returns the options of the engine. Benchmarks run the raw
// engine with exactly these.
func engineOptions(cfg Config, cache *pebble.Cache) *pebble.Options {
	opts := &pebble.Options{
		Cache:                       cache,
		DisableWAL:                  cfg.Durability == Volatile,
		MemTableSize:                uint64(cfg.MemTableBytes),
		MemTableStopWritesThreshold: memTablesBeforeStall,
		L0CompactionThreshold:       2 * compactSublevels, // it counts each twice
		L0StopWritesThreshold:       neverStallL0,
		LBaseMaxBytes:               baseBytes(cfg.MemTableBytes),
		FormatMajorVersion:          pebble.FormatValueSeparation, // a newer engine must not make it newer by itself
		CompactionConcurrencyRange:  func() (int, int) { return 1, maxCompactions(runtime.GOMAXPROCS(0)) },
		MaxOpenFiles:                openFiles(diskio.OpenFilesLimit()),
		FS:                          cfg.FS,
	}
	for i := range opts.Levels {
		opts.Levels[i].BlockSize = blockBytes
		opts.Levels[i].IndexBlockSize = indexBlockBytes
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBits)
	}
	for i := range opts.TargetFileSizes {
		opts.TargetFileSizes[i] = min(min(max(cfg.MemTableBytes/filesPerMemTable, minTableBytes), maxL0TableBytes)<<i, maxTableBytes)
	}
	opts.Levels[len(opts.Levels)-1].FilterPolicy = pebble.NoFilterPolicy // a point read uses none there
	compression := pebble.DBCompressionFastest
	switch cfg.Compression {
	case CompressionNone:
		compression = pebble.DBCompressionNone
	case CompressionZstd:
		compression = pebble.DBCompressionGood
	}
	opts.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return compression })
	return opts
}

// maxCompactions returns how many compactions may run at once. They leave at least half of the processors to callers.
func maxCompactions(processors int) int { return min(max(processors/2, 1), 2) }

// openFiles returns how many files the engine may have open in a process with this limit.
func openFiles(limit int) int { return min(max(limit/4, minOpenFiles), maxOpenFiles) }

// newBlockCache returns the cache of an engine with this configuration.
func newBlockCache(cfg Config) *pebble.Cache {
	return pebble.NewCache(cfg.BlockCacheBytes + memTablesInCache*cfg.MemTableBytes)
}

// baseBytes returns the size of the level below L0.
func baseBytes(memTableBytes int64) int64 { return max(minBaseBytes, memTablesInBase*memTableBytes) }
