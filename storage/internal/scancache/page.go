package scancache

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/storage/internal/records"
)

const (
	// MaxValueBytes is the size of the largest cached value. With larger values, seeks are only a small part of a scan's cost.
	MaxValueBytes = 4 << 10
	// pageBytes is the size at which a fill starts another page. New keys may grow a page to maxPageBytes when it is refreshed.
	pageBytes    = 16 << 10
	maxPageBytes = 2 * pageBytes
	// pageOverhead is the approximate memory size of a page, excluding its records and keys.
	pageOverhead = 256
	// maxStaleKeys limits the stale keys of a page. Reading more keys than that from the engine costs as much as a new fill.
	maxStaleKeys = 16
	// refreshReads is the number of reads of stale keys after which a page is worth rewriting.
	refreshReads = 8

	shardBytes = 2
)

// Position returns an engine key without its shard.
func Position(key []byte) []byte { return key[shardBytes:] }

func shardOf(key []byte) base.ShardID { return base.ShardID(binary.BigEndian.Uint16(key)) }

func comparePositions(a, b []byte) int { return bytes.Compare(Position(a), Position(b)) }

// span is the range of positions [lower, upper).
type span struct{ lower, upper []byte }

func (s span) contains(position []byte) bool {
	return bytes.Compare(position, s.lower) >= 0 && bytes.Compare(position, s.upper) < 0
}

func (s span) overlaps(other span) bool {
	return bytes.Compare(s.lower, other.upper) < 0 && bytes.Compare(other.lower, s.upper) < 0
}

// block holds sorted engine keys with their encoded records. It is immutable once it belongs to a page.
type block struct {
	data []byte
	ends []uint32 // two offsets in data for each entry: the end of its key, and the end of its record
}

func (b *block) len() int { return len(b.ends) / 2 }

func (b *block) key(i int) []byte {
	if i == 0 {
		return b.data[:b.ends[0]]
	}
	return b.data[b.ends[2*i-1]:b.ends[2*i]]
}

func (b *block) record(i int) []byte { return b.data[b.ends[2*i]:b.ends[2*i+1]] }

// search returns the index of the first key at or after a position.
func (b *block) search(position []byte) int {
	return sort.Search(b.len(), func(i int) bool { return bytes.Compare(Position(b.key(i)), position) >= 0 })
}

func (b *block) add(key []byte, record records.Record) {
	b.data = append(b.data, key...)
	keyEnd := len(b.data)
	b.data = records.Append(b.data, record)
	b.ends = append(b.ends, uint32(keyEnd), uint32(len(b.data)))
}

// take returns a copy of the block without spare capacity, and empties b.
func (b *block) take() *block {
	taken := &block{data: bytes.Clone(b.data), ends: slices.Clone(b.ends)}
	b.data, b.ends = poison.Reset(b.data), b.ends[:0]
	return taken
}

// page holds all records in a span, from the shards of its table.
type page struct {
	span
	heat       atomic.Int32 // see evict.go
	staleReads atomic.Int32

	mu      sync.Mutex // protects the fields below
	records *block     // nil once the page is dropped
	stale   [][]byte   // the sorted engine keys that were written since the fill; copied on each change
	filled  Moment
	bytes   int64 // the page's share of Cache.bytes
}

// set replaces the records of a page, and clears its stale marks. REQUIRES: p.mu is held, or the page is not shared yet.
func (c *Cache) set(p *page, b *block, filled Moment) {
	size := int64(pageOverhead + len(p.lower) + len(p.upper) + cap(b.data) + 4*cap(b.ends))
	c.bytes.Add(size - p.bytes)
	p.records, p.stale, p.filled, p.bytes = b, nil, filled, size
	p.staleReads.Store(0)
}

// markStale notes that a key of a page is being written.
func (c *Cache) markStale(p *page, key []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.markStaleLocked(p, key)
}

func (c *Cache) markStaleLocked(p *page, key []byte) {
	at, marked := slices.BinarySearchFunc(p.stale, key, comparePositions)
	switch {
	case marked || p.records == nil:
	case len(p.stale) == maxStaleKeys:
		c.dropLocked(p)
	default:
		p.stale = slices.Concat(p.stale[:at], [][]byte{bytes.Clone(key)}, p.stale[at:])
		p.bytes += int64(len(key))
		c.bytes.Add(int64(len(key)))
	}
}

// drop frees the records of a page. The page stays in its table until a fill or Trim removes it.
func (c *Cache) drop(p *page) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.dropLocked(p)
}

func (c *Cache) dropLocked(p *page) {
	if p.records != nil {
		c.bytes.Add(-p.bytes)
		c.dropped.Add(1)
		p.records, p.stale, p.bytes = nil, nil, 0
	}
}

func (p *page) isDropped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.records == nil
}

// View is the state of a page that one snapshot reads. It stays valid if the page changes.
type View struct {
	page    *page
	records *block
	stale   [][]byte
}

// view returns the current state of the page. It returns false if the page was dropped, or was filled after the moment at.
func (p *page) view(at Moment) (View, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return View{p, p.records, p.stale}, p.records != nil && p.filled <= at
}

// Upper returns the exclusive upper bound of the page.
func (v View) Upper() []byte { return v.page.upper }

// NeedsRefresh reports whether the page should be refreshed, because reading its stale keys has cost as much as a Refresh would.
func (v View) NeedsRefresh() bool { return v.page.staleReads.Load() >= refreshReads }

// Fetch reads the encoded record of an engine key from a snapshot.
type Fetch func(key []byte) (stored []byte, found bool, err error)

// Each calls visit with each engine key and record in the positions [lower, upper), until visit returns false. It reads stale keys
// with fetch. visit must not modify the key or the record.
func (v View) Each(lower, upper []byte, fetch Fetch, visit func(key []byte, record records.Record) bool) error {
	next, end := 0, v.records.len()
	if bytes.Compare(lower, v.page.lower) > 0 {
		next = v.records.search(lower)
	}
	if bytes.Compare(upper, v.page.upper) < 0 {
		end = v.records.search(upper)
	}
	for _, key := range v.stale {
		if !(span{lower, upper}).contains(Position(key)) {
			continue
		}
		at := v.records.search(Position(key))
		if more, err := v.records.each(next, at, visit); !more {
			return err
		}
		if next = at; at < end && comparePositions(v.records.key(at), key) == 0 {
			next++
		}
		v.page.staleReads.Add(1)
		stored, found, err := fetch(key)
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		if record, err := records.Decode(stored); err != nil || !visit(key, record) {
			return err
		}
	}
	_, err := v.records.each(next, end, visit)
	return err
}

// each calls visit for the records with indexes in [first, end). It returns false if visit stopped it, or with an error.
func (b *block) each(first, end int, visit func(key []byte, record records.Record) bool) (bool, error) {
	for i := first; i < end; i++ {
		if record, err := records.Decode(b.record(i)); err != nil || !visit(b.key(i), record) {
			return false, err
		}
	}
	return true, nil
}
