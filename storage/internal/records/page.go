package records

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/storage/internal/keyenc"
)

// Page collects the items of one page of a scan, with few allocations. Values are copied once, into shared buffers called arenas.
// The strings of all keys are created at the end, by Finish.
type Page struct {
	items []base.Item // the caller's slice, with this page's items appended
	marks []keyMark   // the location in keys of the key of each item of this page
	keys  []byte      // the decoded primaries and secondaries; consecutive items share one copy of a primary
	bytes int         // the total size of the keys and values, for Request.MaxBytes
	// encoded is the primary of the last item, as it is encoded in engine keys.
	encoded []byte
	// keyArenas are the offsets at which Finish splits keys into separately allocated strings.
	keyArenas []int
	// arena receives the next value if it has room. inArena holds the indexes of the items whose values are in it.
	arena   []byte
	inArena []int32
	// expected is how many items the page is expected to have, and average is the recent average size of a value. Together they
	// determine the size of the next arena.
	expected, average int
	// Lower and Upper are the bounds of the page, as engine keys.
	Lower, Upper []byte
}

// keyMark locates a key in Page.keys.
type keyMark struct {
	primary, secondary span
}

type span struct{ off, len int }

const (
	// RetainedPageBytes bounds the buffers that are kept for the next page.
	RetainedPageBytes = 2 << 20
	// arenaBytes is the approximate size of the allocations that the keys or values of a page share. It limits how much memory one
	// retained key or value can pin.
	arenaBytes = 64 << 10
	// trimBytes is how much of an arena may stay unused.
	trimBytes = 1 << 10
	// DefaultPageItems sizes arenas for callers who set no MaxItems.
	DefaultPageItems = 100
)

// Request specifies one page of a scan.
type Request struct {
	Shard    base.ShardID
	Range    base.Range
	After    base.Key // start right after (Reverse: before) this key; zero = none
	Reverse  bool     // from the end of the range
	KeysOnly bool     // leave Item.Value nil
	MaxItems int      // 0 = no limit
	MaxBytes int      // the page ends with the item that reaches this size; 0 = no limit
	Now      uint64   // items that have expired at this time, in microseconds, are skipped; 0 skips none
	Distinct bool     // only the first item of each primary; the others are skipped with a seek
	// SecondaryPrefix, if not empty, selects only the items whose secondary starts with it. The others are skipped with seeks.
	SecondaryPrefix string
}

// SetBounds sets Lower and Upper for a request. It returns false if the range between them is empty.
func (p *Page) SetBounds(req Request) bool {
	if req.Distinct && !req.After.IsZero() {
		req.Range = base.AfterPrimary(req.Range, req.After.Primary, req.Reverse)
	}
	p.Lower = keyenc.AppendRecordKey(poison.Reset(p.Lower), req.Shard, req.Range.Start)
	p.Upper = keyenc.AppendRangeEnd(poison.Reset(p.Upper), req.Shard, req.Range.End)
	if !req.After.IsZero() {
		// The smallest key after k is k followed by a zero byte.
		after := keyenc.AppendRecordKey(nil, req.Shard, req.After)
		if req.Reverse {
			p.Upper = slices.MinFunc([][]byte{p.Upper, after}, bytes.Compare)
		} else {
			p.Lower = slices.MaxFunc([][]byte{p.Lower, append(after, 0)}, bytes.Compare)
		}
	}
	return bytes.Compare(p.Lower, p.Upper) < 0
}

// Full reports whether the page has reached the request's limit on items or bytes.
func (p *Page) Full(req Request) bool {
	return (req.MaxItems > 0 && len(p.marks) >= req.MaxItems) || (req.MaxBytes > 0 && p.bytes >= req.MaxBytes)
}

// Begin starts a page that is appended to dst.
func (p *Page) Begin(dst []base.Item, req Request) {
	p.items, p.bytes = dst, 0
	p.marks, p.keys, p.encoded, p.keyArenas = p.marks[:0], poison.Reset(p.keys), poison.Reset(p.encoded), p.keyArenas[:0]
	p.expected = req.MaxItems
	if p.expected <= 0 {
		p.expected = DefaultPageItems
	}
	if req.MaxItems > 0 && cap(dst)-len(dst) == 0 {
		p.items = slices.Grow(dst, min(req.MaxItems, DefaultPageItems))
	}
}

// Len returns how many items the page has.
func (p *Page) Len() int { return len(p.marks) }

// Expect makes room for exactly n more items.
func (p *Page) Expect(n int) {
	p.items, p.expected = slices.Grow(p.items, n), len(p.marks)+n
}

// AddKey decodes the key of the next item.
func (p *Page) AddKey(engineKey []byte) error {
	body := engineKey[keyenc.PrefixLen:]
	if n := len(p.keyArenas); len(p.keys) >= (n+1)*arenaBytes {
		p.keyArenas = append(p.keyArenas, len(p.keys))
		p.encoded = poison.Reset(p.encoded) // repeat the primary, because a key cannot span two strings
	}
	var m keyMark
	// An encoded primary ends with its terminator, so a matching prefix means the same primary.
	if len(p.encoded) > 0 && bytes.HasPrefix(body, p.encoded) {
		m.primary = p.marks[len(p.marks)-1].primary
	} else {
		n := keyenc.EncodedPrimaryLen(body)
		if n <= 2 {
			return fmt.Errorf("%w: key of a record without a primary", base.ErrCorrupt)
		}
		p.encoded = append(poison.Reset(p.encoded), body[:n]...)
		m.primary.off = len(p.keys)
		p.keys = keyenc.AppendPrimary(p.keys, p.encoded)
		m.primary.len = len(p.keys) - m.primary.off
	}
	secondary := body[len(p.encoded):]
	m.secondary = span{len(p.keys), len(secondary)}
	p.keys = append(p.keys, secondary...)
	p.bytes += m.primary.len + len(secondary)
	p.marks = append(p.marks, m)
	return nil
}

// AddItem appends the item whose key was added last.
func (p *Page) AddItem(head Head, value []byte, keyOnly bool) {
	if keyOnly {
		value = nil
	} else {
		value = p.copyValue(value)
	}
	p.AddOwned(head, value)
}

// AddOwned is like AddItem, but takes ownership of value instead of copying it.
func (p *Page) AddOwned(head Head, value []byte) {
	item := base.Item{Version: head.Version, Value: value}
	if head.ExpiresAt != 0 {
		item.ExpiresAt = time.UnixMicro(int64(head.ExpiresAt)).UTC()
	}
	p.bytes += len(value)
	p.items = append(p.items, item)
}

// copyValue copies a value into an arena. The result has no spare capacity, so appending to it cannot overwrite the next value.
func (p *Page) copyValue(value []byte) []byte {
	if len(value) > cap(p.arena)-len(p.arena) || p.arena == nil {
		p.trimArena()
		p.average = (3*p.average + len(value)) / 4
		left := max(p.expected-len(p.marks)+1, 1)
		size := min(left*max(p.average+p.average/16, len(value)), arenaBytes)
		if len(p.items) == 0 { // many scans find only a few items, far fewer than expected
			size = min(size, trimBytes)
		}
		p.arena = make([]byte, 0, max(size, len(value)))
	}
	start := len(p.arena)
	p.arena = append(p.arena, value...)
	p.inArena = append(p.inArena, int32(len(p.items)))
	return p.arena[start:len(p.arena):len(p.arena)]
}

// trimArena finishes the current arena. If much of it is unused, its values move to an allocation of their exact size.
func (p *Page) trimArena() {
	if unused := cap(p.arena) - len(p.arena); unused > trimBytes && unused > cap(p.arena)/8 {
		exact := Clone(p.arena)
		at := 0
		for _, i := range p.inArena {
			n := len(p.items[i].Value)
			p.items[i].Value = exact[at : at+n : at+n]
			at += n
		}
	}
	p.arena, p.inArena = nil, p.inArena[:0]
}

// Finish creates the strings of the keys, and returns all items. The Page keeps no reference to them.
func (p *Page) Finish() []base.Item {
	p.trimArena()
	items := p.items
	p.items = nil
	added := items[len(items)-len(p.marks):]
	arenas := p.keyArenas
	var keys string
	start, end := 0, 0 // the range of p.keys that the string keys contains
	for i := range p.marks {
		m := &p.marks[i]
		if m.primary.off >= end {
			start, end = end, len(p.keys)
			if len(arenas) > 0 {
				end, arenas = arenas[0], arenas[1:]
			}
			keys = string(p.keys[start:end])
		}
		added[i].Key = base.Key{Primary: m.primary.in(keys, start), Secondary: m.secondary.in(keys, start)}
	}
	if cap(p.keys) > RetainedPageBytes {
		p.keys = nil
	}
	return items
}

// in returns the part of s that the span refers to. start is the offset in Page.keys at which s begins.
func (sp span) in(s string, start int) string {
	return s[sp.off-start : sp.off-start+sp.len]
}
