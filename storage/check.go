package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/records"
)

// maxProblems bounds how many problems a check lists; a damaged disk would
// otherwise list every entry.
const maxProblems = 100

// A check reads everything once and writes nothing, so larger caches would not help.
const (
	checkCacheBytes    = 8 << 20
	checkMemTableBytes = 4 << 20
)

// Check verifies a closed data directory without changing it. It reads the identity, the log, and every block of every data
// file with its checksum, and checks the order of the engine's levels. For each entry, it checks that the entry belongs to a shard
// target the directory and decodes, and that an expiring record is in the expiry index.
//
// The report lists the problems of the directory. An error means that the check could not run. It wraps ErrInvalid if Dir is not a
// data directory or has a newer format, and ErrInUse if a store has it open.
//
// Check uses only the fields Dir, FS and Keys of the config.
func Check(ctx context.Context, target Config) (base.CheckReport, error) {
	if target.Dir == "" {
		return base.CheckReport{}, fmt.Errorf("%w: a check requires a data directory", base.ErrInvalid)
	}
	cfg := Config{
		Dir: target.Dir, FS: target.FS, Keys: target.Keys, ReadCacheBytes: -1, BlockCacheBytes: checkCacheBytes, MemTableBytes: checkMemTableBytes,
	}.withDefaults()
	c := &checker{cfg: cfg}
	err := c.run(ctx)
	if c.exhausted != nil {
		return base.CheckReport{}, diskio.Typed("check", c.exhausted)
	}
	if more := c.problems - maxProblems; more > 0 {
		c.report.Problems = append(c.report.Problems, fmt.Sprintf("and %d more", more))
	}
	return c.report, err
}

type checker struct {
	cfg       Config
	report    base.CheckReport
	problems  int   // the number of problems found, including those over maxProblems
	exhausted error // set if the process ran out of file descriptors or memory, which makes the report meaningless
}

// problem adds a problem of the directory to the report. The check continues.
func (c *checker) problem(format string, args ...any) {
	for _, arg := range args {
		if err, ok := arg.(error); ok && diskio.IsExhausted(err) {
			c.exhausted = err
		}
	}
	if c.problems++; c.problems <= maxProblems {
		c.report.Problems = append(c.report.Problems, fmt.Sprintf(format, args...))
	}
}

func (c *checker) run(ctx context.Context) (err error) {
	fsys := c.cfg.FS
	_, identity, err := loadIdentity(fsys, c.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := fsys.Stat(fsys.PathJoin(c.cfg.Dir, engineDir)); err == nil && checkPath(fsys, c.cfg.Dir) == nil {
			c.problem("%s is missing", identityFile)
			return nil
		}
	}
	if errors.Is(identity.Fault, fs.ErrNotExist) {
		c.problem("%s is missing; it will be restored from its copy at the next start", identityFile)
	} else if identity.Fault != nil {
		c.problem("%v; it will be restored from its copy at the next start", identity.Fault)
	}
	o, err := OpenOffline(c.cfg)
	if errors.Is(err, base.ErrCorrupt) {
		c.problem("%v", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	if err := c.checkTables(ctx, o.s); err != nil {
		return err
	}
	if c.problems == 0 { // otherwise checkLevels would report the same corruption again
		if err := o.s.checkLevels(); err != nil {
			c.problem("levels of the engine: %v", err)
		}
	}
	for _, r := range shardRanges(o.s.id.Shards) {
		e := entryChecker{checker: c, s: o.s, r: r}
		if err := e.run(ctx); err != nil {
			return err
		}
	}
	return nil
}

// openReadOnly opens an engine that must exist. Nothing is written.
func (s *Store) openReadOnly() (err error) {
	s.db, err = s.fs.OpenEngine(diskio.EngineConfig{
		Root: s.cfg.Dir, Dir: engineDir, ReadOnly: true, Options: engineOptions(s.cfg, s.cache), Log: s.events,
	})
	return cmp.Or(s.fence.Err(), err)
}

func (s *Store) checkLevels() (err error) {
	defer diskio.RecoverPanic(s.cfg.Logger, "check", &err)
	return s.db.CheckLevels(nil)
}

// checkTables reads every block of every data file that is in use.
func (c *checker) checkTables(ctx context.Context, s *Store) error {
	for _, table := range diskio.Tables(s.db) {
		err := s.fs.CheckTable(ctx, table.Name, 0)
		if ctx.Err() != nil {
			return base.ContextEndedError(ctx)
		}
		if err != nil {
			c.problem("data file %s: %v", table.Name, err)
		}
	}
	return nil
}

// shardRange is the range of engine keys of a shard or, if gap is set, a range between shards, which must be empty.
type shardRange struct {
	lower, upper []byte
	gap          bool
}

func shardRanges(shards int) []shardRange {
	var ranges, gaps []shardRange
	var end []byte // the end of the previous shard
	for i := range shards + 2 {
		shard := base.ShardID(i)
		if i >= shards {
			shard = []base.ShardID{base.CatalogShard, NodeShard}[i-shards]
		}
		r := shardRange{lower: keyenc.AppendShardStart(nil, shard), upper: keyenc.AppendShardEnd(nil, shard)}
		gaps = append(gaps, shardRange{lower: end, upper: r.lower, gap: true})
		ranges, end = append(ranges, r), r.upper
	}
	return append(append(ranges, gaps...), shardRange{lower: end, gap: true})
}

// entryChecker checks every entry in one range.
type entryChecker struct {
	*checker
	s   *Store
	r   shardRange
	key []byte // scratch
}

// run checks all entries. Each range has its own iterator, so that corruption in one shard does not hide problems in the next.
func (e *entryChecker) run(ctx context.Context) error {
	err := e.s.scan(e.s.db, e.r.lower, e.r.upper, func(key, value []byte) error {
		e.entry(key, value)
		return ctx.Err()
	})
	if ctx.Err() != nil {
		return base.ContextEndedError(ctx)
	}
	if err != nil {
		e.problem("entries of shard %s: %v", e.name(), err)
	}
	return nil
}

func (e *entryChecker) name() string {
	switch {
	case e.r.gap:
		return "none"
	case keyenc.Shard(e.r.lower) == NodeShard:
		return "node"
	}
	return fmt.Sprint(keyenc.Shard(e.r.lower))
}

func (e *entryChecker) entry(key, value []byte) {
	if e.r.gap {
		e.problem("entry %.40x belongs to no shard", key)
		return
	}
	e.report.Bytes += int64(len(key) + len(value))
	space, err := checkEntry(key, value)
	if err != nil {
		e.problem("shard %s: %v", e.name(), err)
		return
	}
	switch space {
	case keyenc.SpaceRecord:
		e.report.Records++
		e.checkExpiry(key, value)
	case keyenc.SpaceExpiry:
		e.report.Expiries++
	case keyenc.SpaceRequest:
		e.report.Requests++
	}
}

// checkExpiry verifies that an expiring record is in the expiry index. Otherwise nothing would ever remove the record.
func (e *entryChecker) checkExpiry(engineKey, value []byte) {
	head, _, err := records.DecodeHead(value)
	if err != nil || head.ExpiresAt == 0 {
		return
	}
	shard, key, err := keyenc.DecodeRecordKey(engineKey)
	if err != nil {
		return
	}
	var version base.Version
	e.key = keyenc.AppendExpiryKey(poison.Reset(e.key), shard, head.ExpiresAt, key)
	indexed, found, err := e.s.readEntry(e.s.db, e.key)
	if found {
		version, err = records.DecodeExpiry(indexed)
	}
	switch {
	case err != nil: // the expiry index is checked later
	case !found:
		e.problem("shard %s: record %s expires, but is not in the expiry index", e.name(), base.Redact(key))
	case version != head.Version:
		e.problem("shard %s: record %s has version %d, but %d in the expiry index", e.name(), base.Redact(key), head.Version, version)
	}
}
