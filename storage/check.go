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

// A check reads everything once and writes nothing: larger caches would be of
// no use.
const (
	checkCacheBytes    = 8 << 20
	checkMemTableBytes = 4 << 20
)

// Check examines the data directory of.Dir, which no store may have open, and
// changes nothing in it. It reads everything: the identity, the log, every
// block of every data file with its checksum, the order of the engine's
// levels, and each entry: that it belongs to a shard of the directory, that
// it decodes, and that a record that expires is in the expiry index.
//
// What is wrong with the directory is listed in the report; the error says
// that it could not be checked: it wraps ErrInvalid if Dir holds no data
// directory or one of a newer format, ErrInUse if a store has it open.
//
// Of the config only Dir, its file system FS, and the Keys of an encrypted one count.
func Check(ctx context.Context, of Config) (base.CheckReport, error) {
	if of.Dir == "" {
		return base.CheckReport{}, fmt.Errorf("%w: a check requires a data directory", base.ErrInvalid)
	}
	cfg := Config{
		Dir: of.Dir, FS: of.FS, Keys: of.Keys, ReadCacheBytes: -1, BlockCacheBytes: checkCacheBytes, MemTableBytes: checkMemTableBytes,
	}.withDefaults()
	c := &checker{cfg: cfg}
	err := c.run(ctx)
	if c.lack != nil {
		return base.CheckReport{}, diskio.Typed("check", c.lack)
	}
	if more := c.problems - maxProblems; more > 0 {
		c.report.Problems = append(c.report.Problems, fmt.Sprintf("and %d more", more))
	}
	return c.report, err
}

type checker struct {
	cfg      Config
	report   base.CheckReport
	problems int   // found, listed or not
	lack     error // of descriptors or memory, which says nothing about the directory
}

// problem notes what is wrong. It is not an error of the check.
func (c *checker) problem(format string, args ...any) {
	for _, arg := range args {
		if err, ok := arg.(error); ok && diskio.IsExhausted(err) {
			c.lack = err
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
	if c.problems == 0 { // else it would find the same damage again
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
			return base.GivenUp(ctx)
		}
		if err != nil {
			c.problem("data file %s: %v", table.Name, err)
		}
	}
	return nil
}

// shardRange is the range of a shard, or a gap between shards, where nothing
// may be.
type shardRange struct {
	lower, upper []byte
	gap          bool
}

func shardRanges(shards int) []shardRange {
	var ranges, gaps []shardRange
	var end []byte // of the shard before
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

// entryChecker looks at every entry of one range.
type entryChecker struct {
	*checker
	s   *Store
	r   shardRange
	key []byte // scratch
}

// run looks at all entries. One iterator for each range keeps damage in one
// shard from hiding that in the next.
func (e *entryChecker) run(ctx context.Context) error {
	err := e.s.scan(e.s.db, e.r.lower, e.r.upper, func(key, value []byte) error {
		e.entry(key, value)
		return ctx.Err()
	})
	if ctx.Err() != nil {
		return base.GivenUp(ctx)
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

// checkExpiry looks a record that expires up in the expiry index, without
// which nothing would ever remove it.
func (e *entryChecker) checkExpiry(phys, value []byte) {
	head, _, err := records.DecodeHead(value)
	if err != nil || head.ExpiresAt == 0 {
		return
	}
	shard, key, err := keyenc.DecodeRecordKey(phys)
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
