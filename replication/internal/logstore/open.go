package logstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/diskio"
)

// formatVersion is the format of a directory. Directories of other formats are refused.
const formatVersion = 2

// StepWorkers is the number of step workers, dragonboat's goroutines that run raft and save the log, that a NodeHost with a Store
// must have. dragonboat does not let the number change for an existing directory. While one worker waits for an fsync, the other
// builds the next batch. More workers would only make the batches smaller.
const StepWorkers = 2

// The layout of a directory.
const (
	formatFile = "FORMAT"
	engineDir  = "engine"
)

const (
	// formatMagic is the first word of the format file.
	formatMagic = "raftlog"
	// maxFormatBytes bounds how much of the format file is read.
	maxFormatBytes = 256
)

// spaceInterval is the pause between two tries on a full disk.
const spaceInterval = 500 * time.Millisecond

// Config says how to open a Store.
type Config struct {
	// Dir is the directory of the store, which is created if it is missing.
	Dir string
	FS  vfs.FS
	// Logger receives what happens in the background; nil discards it.
	Logger *slog.Logger
	// Fence is tripped when the disk fails. Once it has tripped, for whatever reason, nothing is written and every call blocks
	// until Release. If it is nil, the store creates its own.
	Fence *diskio.Fence
	// Findings collects the files that are found missing or corrupt while the store is open. It may be nil.
	Findings *diskio.Findings
	// Relieve frees some of the disk space that the node has reserved, and reports whether there was any. The log needs that space for
	// votes: without a leader, a cluster with full disks could not even serve reads. It may be nil.
	Relieve func() bool
	// DiskFull reports whether free disk space is below the reserve, in which case flushes and compactions are not throttled. It must
	// not block, and may be nil.
	DiskFull func() bool
	// MemTableBytes is the size of a memtable, clamped between minMemTableBytes and maxMemTableBytes; 0 means the maximum.
	MemTableBytes int64
	// Node is the node's name. It varies the memtable size slightly, so that nodes do not flush at the same time (diskio.Stagger).
	Node string
	// Durable is called before the store records a snapshot that a local replica has taken. It returns once everything that the
	// replica has applied is on disk. An error fences the store. It may be nil if the state machines sync their own data.
	Durable func(shard, replica uint64) error
	// AfterSave is called at the end of each SaveRaftState, also of one without updates, and with no lock of the store held.
	// It may call Probe, but must not block otherwise. It may be nil.
	AfterSave func(Save)
	// OnStall is called once for each SaveRaftState or Probe that is still running after 100 ms, on a goroutine of its own.
	// It must not block, and may be nil.
	OnStall func()
	// ClusterFormat is the cluster format that is recorded in the node's data directory. See mayHaveExciseGaps.
	ClusterFormat int

	// deadBytes is the least size of removed entries for which the reclaimer compacts. Tests lower it, because their logs are small.
	deadBytes uint64
	// deadShare overrides the constant of that name, for tests that want the reclaimer to compact more often.
	deadShare uint64
	// commitLag is how many entries the commit index on disk may lag behind. The lag saves work, because each write of the index is
	// an insert into the memtable. Tests change it.
	commitLag uint64
}

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Fence = cmp.Or(c.Fence, diskio.NewFence())
	c.Findings = cmp.Or(c.Findings, new(diskio.Findings))
	if c.Relieve == nil {
		c.Relieve = func() bool { return false }
	}
	if c.Durable == nil {
		c.Durable = func(uint64, uint64) error { return nil }
	}
	if c.AfterSave == nil {
		c.AfterSave = func(Save) {}
	}
	if c.OnStall == nil {
		c.OnStall = func() {}
	}
	c.MemTableBytes = max(min(cmp.Or(c.MemTableBytes, maxMemTableBytes), maxMemTableBytes), minMemTableBytes)
	c.MemTableBytes = diskio.Stagger(c.MemTableBytes, c.Node)
	c.commitLag = cmp.Or(c.commitLag, 1024)
	c.deadBytes = cmp.Or(c.deadBytes, 8<<20)
	c.deadShare = cmp.Or(c.deadShare, deadShare)
	return c
}

// Open opens the store in cfg.Dir and creates it if it is missing. The error
// wraps ErrInUse if another store has the directory open; ErrInvalid if it
// cannot be used as asked or has a newer format; ErrCorrupt if it is damaged;
// ErrNoSpace if the disk is full; ErrUnavailable if the disk fails.
func Open(cfg Config) (*Store, error) {
	cfg = cfg.withDefaults()
	dir, err := diskio.Locate(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, err
	}
	cfg.Dir = dir
	lock, err := diskio.LockDir(cfg.FS, dir)
	if err != nil {
		return nil, err
	}
	s := newStore(cfg)
	s.lock, s.fs.Dir = lock, lock
	if err := s.openEngine(); err != nil {
		s.fs.Release()
		_ = s.closeEngine()
		_ = lock.Close()
		return nil, err
	}
	s.fs.Retry(true)
	s.start()
	return s, nil
}

// Waiting returns the error that is holding up a write to the log, such as an exceeded disk quota or a lack of file descriptors. It
// returns nil if no write is held up.
func (s *Store) Waiting() error {
	if err := s.fs.Waiting(); err != nil {
		return diskio.Typed("raft log writes are paused", err)
	}
	return nil
}

func newStore(cfg Config) *Store {
	s := &Store{cfg: cfg, fence: cfg.Fence, released: make(chan struct{})}
	s.fs = diskio.NewGuardFS(cfg.FS, diskio.GuardConfig{
		Fence: s.fence, WaitForSpace: true, SpaceInterval: spaceInterval, Relieve: func(bool) bool { return cfg.Relieve() },
	})
	written := func() int64 { return int64(s.appended.Load()) }
	s.fs.Pace = diskio.NewLogPace(written, s.isDiskFull)
	for i := range s.stalls {
		s.stalls[i] = time.AfterFunc(slowSync, cfg.OnStall)
		s.stalls[i].Stop()
	}
	s.replicas.byID = make(map[raftio.NodeInfo]*replicaState)
	s.reclaimer.dirty = make(map[raftio.NodeInfo]uint64)
	s.reclaimer.next = make(chan struct{})
	s.reclaimer.wake = make(chan struct{}, 1)
	s.cache = pebble.NewCache(blockCacheBytes + memTablesInCache*cfg.MemTableBytes)
	return s
}

func (s *Store) isDiskFull() bool { return s.cfg.DiskFull != nil && s.cfg.DiskFull() }

// openEngine opens the engine, or creates it if the directory has no format file. That file is written last, so a directory
// without it has never been used.
func (s *Store) openEngine() error {
	fresh, err := checkFormat(s.fs, s.cfg.Dir)
	if err != nil {
		return err
	}
	if s.db, err = s.fs.OpenEngine(s.engineConfig(fresh, false)); err == nil && fresh {
		err = s.finishCreation()
	}
	if err == nil {
		s.markAtOpen, err = s.readMark()
	}
	if err == nil {
		repairFormat(s.cfg.FS, s.cfg.Dir)
		s.huge.Watch(s.db, s.cfg.MemTableBytes)
	}
	return cmp.Or(s.fence.Err(), err)
}

func (s *Store) engineConfig(fresh, readOnly bool) diskio.EngineConfig {
	opts := engineOptions(s.cfg.MemTableBytes, s.cache)
	opts.WALMinSyncInterval = s.syncGap
	return diskio.EngineConfig{
		Root: s.cfg.Dir, Dir: engineDir, Fresh: fresh, ReadOnly: readOnly, ExciseGaps: s.mayHaveExciseGaps(), Options: opts,
		Log: &diskio.EngineLog{Name: "raft log engine", Logger: s.cfg.Logger, Fence: s.fence, Syncs: s.fs.Syncs()},
	}
}

// mayHaveExciseGaps reports whether the sequence numbers in the write-ahead logs may have legitimate gaps (see Store.excise). Releases
// up to 0.6.0 write during an excise, and so can leave such gaps. A directory gets base.Format070 only from a later release that has
// opened the log, which empties the write-ahead logs.
func (s *Store) mayHaveExciseGaps() bool { return s.cfg.ClusterFormat < base.Format070 }

// finishCreation writes the format file. It first flushes, so that the engine starts its second write-ahead log: the first one has
// an older format, in which corruption looks like a torn final write; see diskio.CheckLogs.
func (s *Store) finishCreation() error {
	err := s.db.Flush()
	if err == nil {
		err = diskio.ReplaceWithCopy(s.fs, s.fs.PathJoin(s.cfg.Dir, formatFile), encodeFormat(formatVersion))
	}
	return diskio.Typed("create the raft log", err)
}

// start starts the background goroutines: the reclaimer, and the scrubber that checks the files for corruption.
func (s *Store) start() {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.tasks.Go(func() { s.reclaim(ctx) })
	format := new(diskio.SmallFileCache)
	format.Keep(s.cfg.FS, s.fs.PathJoin(s.cfg.Dir, formatFile), encodeFormat(formatVersion))
	scrubber := diskio.Scrubber{FS: s.fs, DB: s.db, Kept: []*diskio.SmallFileCache{format}, Findings: s.cfg.Findings}
	s.tasks.Go(func() { scrubber.Run(ctx) })
}

// encodeFormat returns a format file: the version with a checksum.
func encodeFormat(version int) []byte {
	return wire.AppendChecksum(fmt.Appendf(nil, "%s %d", formatMagic, version))
}

// decodeFormat checks a format file.
func decodeFormat(buf []byte) error {
	line, _, _ := bytes.Cut(buf, []byte("\n"))
	digits, ok := strings.CutPrefix(string(line), formatMagic+" ")
	version, err := strconv.Atoi(digits)
	if !ok || err != nil || !bytes.Equal(buf, encodeFormat(version)) {
		return fmt.Errorf("%w: raft log: %s is corrupt", base.ErrCorrupt, formatFile)
	}
	if version != formatVersion {
		return fmt.Errorf("%w: the raft log has format %d; this version supports format %d", base.ErrInvalid, version, formatVersion)
	}
	return nil
}

// checkFormat returns whether a directory is new, or why it cannot be used.
func checkFormat(fsys vfs.FS, dir string) (fresh bool, err error) {
	_, err = diskio.ReadWithCopy(fsys, fsys.PathJoin(dir, formatFile), maxFormatBytes, decodeFormat)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return false, diskio.Typed("read "+formatFile, err)
}

// repairFormat rewrites the format file and its copy if one of them is missing or corrupt. It ignores errors, since one intact file
// is enough.
func repairFormat(fsys vfs.FS, dir string) {
	path := fsys.PathJoin(dir, formatFile)
	if file, err := diskio.ReadWithCopy(fsys, path, maxFormatBytes, decodeFormat); err == nil && !file.Same() {
		_ = diskio.ReplaceWithCopy(fsys, path, file.Data)
	}
}

// Create implements config.LogDBFactory. It returns the already open store, and ignores the directories of the NodeHost.
func (s *Store) Create(config.NodeHostConfig, config.LogDBCallback, []string, []string) (raftio.ILogDB, error) {
	return s, s.fence.Err()
}
