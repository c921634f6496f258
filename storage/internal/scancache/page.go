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
	// MaxValueBytes is the size of the largest cached value. For larger ones, the seeks are a small part of a scan.
	MaxValueBytes = 4 << 10
	// pageBytes is the size at which a fill begins another page. Inserts may let one grow to maxPageBytes.
	pageBytes    = 16 << 10
	maxPageBytes = 2 * pageBytes
	// pageOverhead is about what a page takes besides its records and keys.
	pageOverhead = 256
	// maxStaleKeys is how many marks a page can have. Reading more keys from the engine costs as much as a new fill.
	maxStaleKeys = 16
	// refreshReads is after how many reads of stale keys a page is worth rewriting.
	refreshReads = 8

	shardBytes = 2
)

// Position returns a physical key without its shard.
func Position(key []byte) []byte { return key[shardBytes:] }

func shardOf(key []byte) base.ShardID { return base.ShardID(binary.BigEndian.Uint16(key)) }

func comparePositions(a, b []byte) int { return bytes.Compare(Position(a), Position(b)) }

// span is the positions from lower to before upper.
type span struct{ lower, upper []byte }

func (s span) contains(position []byte) bool {
	return bytes.Compare(position, s.lower) >= 0 && bytes.Compare(position, s.upper) < 0
}

func (s span) overlaps(other span) bool {
	return bytes.Compare(s.lower, other.upper) < 0 && bytes.Compare(other.lower, s.upper) < 0
}

// block holds sorted physical keys with their stored records. It does not change once a page has it.
type block struct {
	data []byte
	ends []uint32 // in data: of each key, and then of its record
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

// take returns the contents in memory of their size, and empties b.
func (b *block) take() *block {
	taken := &block{data: bytes.Clone(b.data), ends: slices.Clone(b.ends)}
	b.data, b.ends = poison.Reset(b.data), b.ends[:0]
	return taken
}

// page has all records of a span, on the shards of its table.
type page struct {
	span
	heat       atomic.Int32 // see evict.go
	staleReads atomic.Int32

	mu      sync.Mutex // protects the fields below
	records *block     // nil once the page is dropped
	stale   [][]byte   // sorted physical keys; each change makes a new slice
	filled  Moment
	bytes   int64 // its part of Cache.bytes
}

// set gives a page its records, without marks. REQUIRES: p.mu is held, or nobody else knows the page.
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

// View is a page as one snapshot may use it. It stays valid if the page changes.
type View struct {
	page    *page
	records *block
	stale   [][]byte
}

// view returns false if the page was dropped, or filled after a moment.
func (p *page) view(at Moment) (View, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return View{p, p.records, p.stale}, p.records != nil && p.filled <= at
}

// Upper returns the position after the page.
func (v View) Upper() []byte { return v.page.upper }

// Worn reports whether reading the page's stale keys has cost as much as a Refresh would.
func (v View) Worn() bool { return v.page.staleReads.Load() >= refreshReads }

// Fetch returns the stored record of a physical key in a snapshot.
type Fetch func(key []byte) (stored []byte, found bool, err error)

// Each calls visit with the physical keys and records from position lower to before upper, until it returns false.
// visit must change neither.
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

// each visits the records from first to before end, and reports whether visit wants more.
func (b *block) each(first, end int, visit func(key []byte, record records.Record) bool) (bool, error) {
	for i := first; i < end; i++ {
		if record, err := records.Decode(b.record(i)); err != nil || !visit(b.key(i), record) {
			return false, err
		}
	}
	return true, nil
}
