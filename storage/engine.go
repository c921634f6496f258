package storage

import (
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/distributedcache/cache/internal/diskio"
)

// These constants tune the engine.
const (
	blockBytes      = 8 << 10   // a point read decompresses one block
	indexBlockBytes = 128 << 10 // larger ones keep indexes one level deep
	bloomBits       = 10        // about 1 % false positives

	// memTablesBeforeStall bounds memtables that wait for their flush.
	memTablesBeforeStall = 3
	// memTablesInCache is the number of memtables by which the block cache is enlarged. The engine charges the memory of
	// memtables to that cache, so two of them could otherwise leave no room for blocks.
	memTablesInCache = 2
	// memTablesInBase is the size of the base level, the level below L0, in memtables. Each compaction of L0 moves about that
	// many memtables into the base level and rewrites it. With room for only one, the total write volume would double.
	memTablesInBase, minBaseBytes = 4, 64 << 20
	// A flush writes about filesPerMemTable files, and file sizes double with each level. Every file costs several syncs, which
	// delay those of the log. A compaction needs free space for about ten files, so they must not be too large either.
	filesPerMemTable                              = 8
	minTableBytes, maxL0TableBytes, maxTableBytes = 2 << 20, 8 << 20, 64 << 20
	// neverStallL0 turns off the engine's own L0 write stall. Only a compaction can end that stall, and a fenced store runs
	// none. watchL0 stalls writes instead.
	neverStallL0 = 1 << 20

	// The engine may use a quarter of the process's limit on open files, but at least minOpenFiles and at most maxOpenFiles.
	// A read of any other data file must first open it and load its properties. 100 GB of data are about 2,500 files.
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
		L0CompactionThreshold:       2 * compactSublevels, // the engine counts each sublevel twice
		L0StopWritesThreshold:       neverStallL0,
		LBaseMaxBytes:               baseBytes(cfg.MemTableBytes),
		FormatMajorVersion:          pebble.FormatValueSeparation, // pinned, so that a Pebble upgrade does not change the format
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
	opts.Levels[len(opts.Levels)-1].FilterPolicy = pebble.NoFilterPolicy // point reads do not use filters in the last level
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
