package scancache

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/records"
)

// maxNotedKeys is how many keys in its span may be written before a fill is discarded. More would drop most of its pages anyway.
const maxNotedKeys = 4 * maxStaleKeys

// Fill builds the pages for a span. It records the writes to the span that the caller's snapshot may miss, so the caller must take
// that snapshot after it has obtained the Fill. Only one Fill exists at a time, and the caller must end it with Close.
type Fill struct {
	cache  *Cache
	shards []base.ShardID
	span

	next  []byte // the lower bound of the page that Add builds
	block block
	built []*page
	end   []byte // the position of a value too large to cache, at which Add stopped; otherwise nil

	mu      sync.Mutex // protects the fields below
	keys    [][]byte
	spoiled bool
	result  *table // the finished pages; writes that still refer to the fill mark these directly
}

// BeginFill returns a Fill for the positions from lower to upper, or to the next cached page if that comes first. It returns nil if
// another fill is running, if lower is already cached, or if the shards would need a table beyond maxTables.
func (c *Cache) BeginFill(shards []base.ShardID, lower, upper []byte) *Fill {
	if !c.changing.TryLock() {
		return nil
	}
	tables := c.tables()
	i := indexOf(tables, shards)
	if i >= 0 {
		upper = tables[i].freeUntil(span{lower, upper})
	}
	tooManyTables := i < 0 && len(tables) == maxTables
	if tooManyTables || bytes.Compare(lower, upper) >= 0 {
		c.changing.Unlock()
		return nil
	}
	return c.begin(slices.Clone(shards), span{bytes.Clone(lower), bytes.Clone(upper)})
}

// freeUntil returns the start of the first live page that overlaps s, or the end of s if there is none.
func (t table) freeUntil(s span) []byte {
	for i := t.from(s.lower); i < len(t.pages) && t.pages[i].overlaps(s); i++ {
		if !t.pages[i].isDropped() {
			return t.pages[i].lower
		}
	}
	return s.upper
}

// begin publishes a new Fill to later writes, and records the writes that are already running. REQUIRES: c.changing is held.
func (c *Cache) begin(shards []base.ShardID, s span) *Fill {
	f := &Fill{cache: c, shards: shards, span: s, next: s.lower}
	c.publish(c.tables(), f)
	for change := range c.running {
		f.note(change)
	}
	return f
}

// Upper returns the exclusive upper bound of the fill's span.
func (f *Fill) Upper() []byte { return f.upper }

// note records a write that overlaps with the fill, so that its keys are marked as stale in the new pages.
func (f *Fill) note(change Change) {
	if !change.concerns(f.shards) || f.cache.Faults.NoMarksInFills {
		return
	}
	if change.isSingle() && !f.contains(Position(change.Key)) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.result != nil:
		f.cache.markIn(*f.result, change)
	case !change.isSingle():
		f.spoiled = f.spoiled || f.overlaps(change.span())
	case slices.ContainsFunc(f.keys, func(key []byte) bool { return bytes.Equal(key, change.Key) }):
	case len(f.keys) == maxNotedKeys:
		f.spoiled = true
	default:
		f.keys = append(f.keys, bytes.Clone(change.Key))
	}
}

// Add adds the next record of the span, and reports whether the fill accepts more.
func (f *Fill) Add(key []byte, record records.Record) bool {
	if len(record.Value) > MaxValueBytes {
		f.end = bytes.Clone(Position(key))
		return false
	}
	if full := len(f.block.data)+len(key)+records.Len(record) > pageBytes; full && f.block.len() > 0 {
		f.endPage(bytes.Clone(Position(key)))
	}
	f.block.add(key, record)
	return true
}

func (f *Fill) endPage(upper []byte) {
	p := &page{span: span{f.next, upper}, records: f.block.take()}
	p.heat.Store(newHeat)
	f.built, f.next = append(f.built, p), upper
}

// Insert puts the added records into the cache. complete is true if they are all the records of the span.
func (f *Fill) Insert(complete bool) {
	upper := f.next
	switch n := f.block.len(); {
	case f.end != nil:
		upper = f.end
	case complete:
		upper = f.upper
	case n > 0:
		upper = append(bytes.Clone(Position(f.block.key(n-1))), 0)
	}
	if bytes.Compare(f.next, upper) < 0 {
		f.endPage(upper)
	}
	if len(f.built) == 0 || !f.finish(f.built, nil) {
		return
	}
	c, tables := f.cache, slices.Clone(f.cache.tables())
	i := indexOf(tables, f.shards)
	if i < 0 {
		i, tables = len(tables), append(tables, table{shards: f.shards})
	}
	tables[i].pages = tables[i].with(f.built)
	c.publish(tables, nil)
	c.evict()
}

// with returns the table's pages with added inserted. The added pages are contiguous, and replace any dropped pages that they overlap.
func (t table) with(added []*page) []*page {
	covered := span{added[0].lower, added[len(added)-1].upper}
	first := t.from(covered.lower)
	end := first
	for end < len(t.pages) && t.pages[end].overlaps(covered) {
		end++
	}
	return slices.Concat(t.pages[:first], added, t.pages[end:])
}

// finish makes the pages usable, with stale marks for the recorded writes. It returns false if the fill is spoiled by too many writes
// or by a range deletion. replacement, if not nil, replaces the records of the pages.
func (f *Fill) finish(pages []*page, replacement *block) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.spoiled {
		return false
	}
	filled := Moment(f.cache.clock.Add(1))
	for _, p := range pages {
		f.finishPage(p, replacement, filled)
	}
	f.result = &table{f.shards, pages}
	return true
}

// finishPage sets a page's records and stale marks in one step, so that no reader sees the records without the marks.
func (f *Fill) finishPage(p *page, replacement *block, filled Moment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.records == nil {
		return
	}
	f.cache.set(p, cmp.Or(replacement, p.records), filled)
	for _, key := range f.keys {
		if p.contains(Position(key)) {
			f.cache.markStaleLocked(p, key)
		}
	}
}

// Close ends the fill.
func (f *Fill) Close() {
	f.cache.publish(f.cache.tables(), nil)
	f.cache.changing.Unlock()
}

// BeginRefresh returns a Fill on which to call Refresh for the view's page, or nil if another fill is running.
func (c *Cache) BeginRefresh(shards []base.ShardID, v View) *Fill {
	if !c.changing.TryLock() {
		return nil
	}
	return c.begin(slices.Clone(shards), v.page.span)
}

// Refresh replaces the stale keys of a page with their current records, which fetch reads from the fill's snapshot. It drops the page
// if that fails, or if the page grows too large.
func (f *Fill) Refresh(v View, fetch Fetch) {
	c, p := f.cache, v.page
	v, live := p.view(math.MaxUint64) // a new view, which has the stale marks of all writes in the snapshot
	if !live {
		return
	}
	f.block = block{data: make([]byte, 0, len(v.records.data)), ends: make([]uint32, 0, len(v.records.ends))}
	fits := true
	err := v.Each(p.lower, p.upper, fetch, func(key []byte, record records.Record) bool {
		fits = len(record.Value) <= MaxValueBytes && len(f.block.data) < maxPageBytes
		if fits {
			f.block.add(key, record)
		}
		return fits
	})
	if err != nil || !fits || !f.finish([]*page{p}, f.block.take()) {
		c.drop(p)
	}
}
