package scancache

import (
	"bytes"
	"iter"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// maxTables limits the number of shard sets that have cached pages, because a write must check each. There can be several sets on a
// node that holds only some shards, because different nodes ask it for different sets.
const maxTables = 8

// Moment is a reading of the cache's logical clock, which each completed fill advances.
type Moment uint64

// Change is a write to one engine key or, if End is set, the deletion of a range in one shard. The zero Change means that any key
// may change.
type Change struct{ Key, End []byte }

// Faults turns off the rules in the package comment, so that tests can show that they detect a violation. NoMarks turns off rule 1,
// NoMarksInFills rule 2, and AnyAge rule 3.
type Faults struct{ NoMarks, NoMarksInFills, AnyAge bool }

// Cache holds pages of records for scans over several shards. It is safe for concurrent use. A nil Cache caches nothing.
type Cache struct {
	// Faults must be set before the first use.
	Faults Faults

	running iter.Seq[Change]
	state   atomic.Pointer[state] // nil while there is neither a page nor a fill
	clock   atomic.Uint64
	limit   atomic.Int64
	bytes   atomic.Int64
	dropped atomic.Int64 // pages dropped since Trim last removed the dropped pages from their tables
	credit  atomic.Int64 // see admission.go
	hits    atomic.Int64
	misses  atomic.Int64

	changing sync.Mutex // held while state is replaced, and during a fill; protects the fields below
	hand     int        // the hand of the CLOCK algorithm: an index into the pages of all tables
	aged     time.Time
}

// state is immutable, apart from the contents of its pages and its fill.
type state struct {
	tables []table
	fill   *Fill // may be nil
}

// table holds the pages for one set of shards. The pages are sorted and do not overlap.
type table struct {
	shards []base.ShardID
	pages  []*page
}

// from returns the index of the first page that ends after a position.
func (t table) from(position []byte) int {
	return sort.Search(len(t.pages), func(i int) bool { return bytes.Compare(t.pages[i].upper, position) > 0 })
}

// find returns the page that covers a position, or nil.
func (t table) find(position []byte) *page {
	if i := t.from(position); i < len(t.pages) && bytes.Compare(t.pages[i].lower, position) <= 0 {
		return t.pages[i]
	}
	return nil
}

// New returns a cache of at most limit bytes. running yields the changes of all writes that have begun and may not be visible yet.
// A write must be included in running before it calls Mark.
func New(limit int64, running iter.Seq[Change]) *Cache {
	c := &Cache{running: running}
	c.limit.Store(limit)
	return c
}

// Now returns the moment for a snapshot that is about to be taken.
func (c *Cache) Now() Moment {
	if c == nil {
		return 0
	}
	return Moment(c.clock.Load())
}

func (c *Cache) tables() []table {
	if s := c.state.Load(); s != nil {
		return s.tables
	}
	return nil
}

// publish replaces the state. REQUIRES: c.changing is held.
func (c *Cache) publish(tables []table, fill *Fill) {
	if len(tables) == 0 && fill == nil {
		c.state.Store(nil)
		return
	}
	c.state.Store(&state{tables, fill})
}

func indexOf(tables []table, shards []base.ShardID) int {
	return slices.IndexFunc(tables, func(t table) bool { return slices.Equal(t.shards, shards) })
}

// Find returns the page for the given shards that covers a position, if a snapshot taken after the moment at may use that page.
func (c *Cache) Find(shards []base.ShardID, position []byte, at Moment) (View, bool) {
	tables := c.tables()
	i := indexOf(tables, shards)
	if i < 0 {
		return View{}, false
	}
	p := tables[i].find(position)
	if p == nil {
		return View{}, false
	}
	if c.Faults.AnyAge {
		at = math.MaxUint64
	}
	if p.heat.Load() != readHeat {
		p.heat.Store(readHeat)
	}
	return p.view(at)
}

// InUse reports whether the cache has any pages or a running fill. Only then must a write call Mark.
func (c *Cache) InUse() bool { return c != nil && c.state.Load() != nil }

// Mark invalidates the cached records that a change affects. A write must call it for each change before it becomes visible.
func (c *Cache) Mark(change Change) {
	s := c.state.Load()
	if s == nil {
		return
	}
	for _, t := range s.tables {
		if !c.Faults.NoMarks {
			c.markIn(t, change)
		}
	}
	if s.fill != nil {
		s.fill.note(change)
	}
}

// concerns reports whether a change may affect one of the shards.
func (change Change) concerns(shards []base.ShardID) bool {
	return change.Key == nil || slices.Contains(shards, shardOf(change.Key))
}

// span returns the positions that a range deletion, or the zero Change, affects.
func (change Change) span() span {
	if change.Key == nil {
		return span{nil, []byte{math.MaxUint8}}
	}
	return span{Position(change.Key), Position(change.End)}
}

func (change Change) isSingle() bool { return change.Key != nil && change.End == nil }

func (c *Cache) markIn(t table, change Change) {
	if !change.concerns(t.shards) {
		return
	}
	if change.isSingle() {
		if p := t.find(Position(change.Key)); p != nil {
			c.markStale(p, change.Key)
		}
		return
	}
	changed := change.span()
	for i := t.from(changed.lower); i < len(t.pages) && t.pages[i].overlaps(changed); i++ {
		c.drop(t.pages[i])
	}
}

// Stats fills in the scan cache's memory size, hits and misses.
func (c *Cache) Stats(to *base.StorageStats) {
	if c != nil {
		to.ScanCacheBytes, to.ScanCacheHits, to.ScanCacheMisses = c.bytes.Load(), c.hits.Load(), c.misses.Load()
	}
}

// Close frees the cache's memory. No other call may be running.
func (c *Cache) Close() {
	if c != nil {
		c.state.Store(nil)
		c.bytes.Store(0)
	}
}
