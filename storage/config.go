package storage

import (
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// FormatVersion is the version of everything that this package writes into a data directory or a shard stream. It only
// increases. A directory of an older version is upgraded, and one of a newer version is rejected.
const FormatVersion = 1

// DefaultShards is the shard count of a new directory if Config.Shards is 0.
const DefaultShards = 30

// NodeShard is the pseudo shard that holds the node's own data. Only
// KindMeta is used in it.
const NodeShard base.ShardID = 0xFFFF

// FS is the file system a store lives on. Tests pass their own.
type FS = vfs.FS

// OSFS returns the file system of the operating system.
func OSFS() FS { return diskio.OS() }

// Durability says when an applied batch is on disk.
type Durability int

const (
	// Synced: Batch.Wait returns after the write was fsynced.
	Synced Durability = iota
	// Relaxed: a write is in the log but only fsynced by the next Sync. A
	// crash of the process or the machine may lose the writes since then.
	Relaxed
	// Volatile: there is no log. Sync flushes the memtables; what was not
	// flushed is lost in a crash. For stores whose writes can be replayed
	// from elsewhere.
	Volatile
)

// String returns the name of the durability.
func (d Durability) String() string {
	switch d {
	case Synced:
		return "synced"
	case Relaxed:
		return "relaxed"
	case Volatile:
		return "volatile"
	}
	return fmt.Sprintf("durability(%d)", int(d))
}

// Compression says how blocks of data files are compressed. It may change
// with every Open; files are converted as they are compacted.
type Compression int

const (
	// CompressionFast trades ratio for speed on every level.
	CompressionFast Compression = iota
	// CompressionNone does not compress.
	CompressionNone
	// CompressionZstd compresses the lower levels, which hold most of the
	// data, with zstd and the upper ones fast.
	CompressionZstd
)

// String returns the name of the compression.
func (c Compression) String() string {
	switch c {
	case CompressionFast:
		return "fast"
	case CompressionNone:
		return "none"
	case CompressionZstd:
		return "zstd"
	}
	return fmt.Sprintf("compression(%d)", int(c))
}

// The defaults of a Config.
const (
	DefaultMemTableBytes   = 64 << 20
	DefaultBlockCacheBytes = 64 << 20
	DefaultReadCacheBytes  = 64 << 20

	maxDefaultReserveBytes = 1 << 30 // see reserveBytes
	minMemTableBytes       = 1 << 20 // below this flushing never pays
)

// Config configures a store. The zero value of each field other than Dir selects its default.
type Config struct {
	// Dir is the data directory; it is created if it is missing. "" opens an
	// empty store in memory, which is Volatile.
	Dir string
	// FS is the file system of Dir. The default is the operating system's.
	FS FS
	// NodeID names the node. If it is "", the store uses the ID in the directory, or generates one for a new directory.
	NodeID string
	// ClusterID is the cluster that the directory belongs to, or "" for a standalone node. Open rejects a directory that belongs
	// to a different cluster, or to any cluster if ClusterID is "". A standalone directory joins a cluster only through SetCluster.
	ClusterID string
	// Shards is the shard count. If it is 0, the store uses the count of the directory, or DefaultShards for a new one.
	Shards int
	// StartUnsplit gives a new standalone directory one shard and Identity.Splittable, unless Shards or HoldFormat is set.
	StartUnsplit bool
	// BuildSplittable makes Build set Identity.Splittable. It is for data whose source was a splittable store with one shard.
	BuildSplittable bool
	// BeforeStart, if not nil, is called with a splittable store before anything else uses the store. It may call Split.
	BeforeStart func(*Store) error
	Durability  Durability
	// MemTableBytes is the size at which a memtable is flushed.
	MemTableBytes int64
	// BlockCacheBytes is how much memory uncompressed blocks may take.
	BlockCacheBytes int64
	// ReadCacheBytes is how much memory cached records may take; < 0 turns
	// the read cache off.
	ReadCacheBytes int64
	Compression    Compression
	// DiskReserveBytes is the disk space to keep free. With less free space, Writable returns ErrNoSpace. 0 selects the default
	// (see reserveBytes), and a negative value turns the reserve off.
	DiskReserveBytes int64
	// Transient adds to the default reserve the share of the disk below which a Kubernetes kubelet evicts pods.
	Transient bool
	// HoldFormat gives a new directory the format of the previous release. A standalone
	// store then also refuses to raise its format; a cluster decides that for its members.
	HoldFormat bool
	// HeldFormat, if not 0, is the cluster format that HoldFormat gives a new directory. Tests of older formats set it.
	HeldFormat int
	// Logger receives what the engine reports; nil discards it.
	Logger *slog.Logger
	// Keys wraps the data keys of an encrypted directory. Opening an unencrypted directory with Keys turns encryption on. With
	// nil, an unencrypted directory stays unencrypted.
	Keys cryptfs.Provider
	// RestoreUnencrypted lets a restore accept an unencrypted backup although Keys is set.
	RestoreUnencrypted bool
	// OnFence is called at most once, when the store was fenced, on a
	// goroutine of the store. It must not call Close.
	OnFence func(error)

	building bool                   // Build is filling the store, and writes the identity last
	inMemory bool                   // Dir was ""
	kept     *diskio.SmallFileCache // the small files of the directory
	keys     *cryptfs.Keys          // the data keys that FS uses; nil if the directory is not encrypted
	watchdog *diskio.Watchdog       // monitors the operations of FS; set by Claim
}

// withDefaults returns the config with every zero field filled in.
func (cfg Config) withDefaults() Config {
	cfg.kept = new(diskio.SmallFileCache)
	if cfg.Dir == "" {
		cfg.FS = vfs.NewMem()
		cfg.Dir = memDir
		cfg.inMemory = true
		cfg.Durability = Volatile
		cfg.DiskReserveBytes = -1
	}
	if cfg.FS == nil {
		cfg.FS = OSFS()
	}
	if cfg.MemTableBytes == 0 {
		cfg.MemTableBytes = DefaultMemTableBytes
	}
	cfg.MemTableBytes = max(cfg.MemTableBytes, minMemTableBytes)
	if cfg.BlockCacheBytes == 0 {
		cfg.BlockCacheBytes = DefaultBlockCacheBytes
	}
	if cfg.ReadCacheBytes == 0 {
		cfg.ReadCacheBytes = DefaultReadCacheBytes
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return cfg
}

// memDir is where an in-memory store lives in its private file system.
const memDir = "/mem"

// validate returns an error if a field has an invalid value.
func (cfg Config) validate() error {
	switch {
	case cfg.Shards < 0 || cfg.Shards > base.MaxShards:
		return fmt.Errorf("%w: %d shards; the number must be from 1 to %d", base.ErrInvalid, cfg.Shards, base.MaxShards)
	case cfg.Durability < Synced || cfg.Durability > Volatile:
		return fmt.Errorf("%w: unknown %v", base.ErrInvalid, cfg.Durability)
	case cfg.Compression < CompressionFast || cfg.Compression > CompressionZstd:
		return fmt.Errorf("%w: unknown %v", base.ErrInvalid, cfg.Compression)
	case cfg.MemTableBytes < 0 || cfg.BlockCacheBytes < 0:
		return fmt.Errorf("%w: negative size", base.ErrInvalid)
	case cfg.MemTableBytes >= 4<<30:
		return fmt.Errorf("%w: a memtable of %d bytes; it must stay below 4 GiB", base.ErrInvalid, cfg.MemTableBytes)
	case len(cfg.NodeID) > maxNodeIDBytes:
		return fmt.Errorf("%w: node id of %d bytes; at most %d are allowed", base.ErrInvalid, len(cfg.NodeID), maxNodeIDBytes)
	}
	return nil
}
