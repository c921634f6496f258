package collection

import (
	"cmp"
	"iter"
	"math"
)

// The bounds of Options.PageBytes.
const (
	DefaultPageBytes = 4 << 10
	MinPageBytes     = 96
)

// Reader returns the value of the item with this secondary, or nil if it cannot. The collection retains the value.
type Reader func(secondary string) []byte

// Options configures a Collection.
type Options struct {
	// Read may be nil for a new collection.
	Read Reader
	// PageBytes is the size at which a node splits. Tests lower it. It is not part of the format.
	PageBytes int
	// Account, if not nil, is told the memory of each page that is read, and its negative when the page is dropped.
	Account func(bytes int)
}

// Typical jobs stay inline, so a short queue needs no pages. Separators are limited further to keep trees shallow.
func (o Options) inlineElementBytes() int   { return o.PageBytes / 2 }
func (o Options) inlineSeparatorBytes() int { return o.PageBytes / 8 }
func (o Options) prefixBytes() int          { return o.PageBytes / 32 }

// Element is a value in a collection. A collection copies the values that it is given. The values that it
// returns stay valid, and the caller must not modify them.
type Element struct {
	Value []byte
	Score float64 // 0 unless the collection is a sorted set; never NaN
}

// Collection is a list, a set, a sorted set or a stream during one transaction. It is not safe for concurrent use.
// Ranks count from 0. Once [Collection.Err] is set, results are meaningless and there are no changes to store.
type Collection struct {
	pager
	length   int
	edits    int
	elements tree
	members  tree // of a large sorted set; it shares the large values of elements

	stream  StreamState
	created bool // it is a stream that exists
}

// New returns an empty collection.
func New(kind Kind, g Generation, opts Options) *Collection {
	opts.PageBytes = min(max(cmp.Or(opts.PageBytes, DefaultPageBytes), MinPageBytes), DefaultPageBytes)
	c := &Collection{pager: pager{opts: opts, kind: kind, generation: g}}
	c.elements = tree{pager: &c.pager, root: new(node)}
	c.members = tree{pager: &c.pager, root: new(node), order: byValue}
	switch kind {
	case Set, Stream:
		c.elements.order = byValue
	case SortedSet:
		c.elements.order = byScore
	}
	return c
}

// Kind returns the type of the collection.
func (c *Collection) Kind() Kind { return c.kind }

// Generation returns the generation of the collection's pages.
func (c *Collection) Generation() Generation { return c.generation }

// Len returns the number of elements.
func (c *Collection) Len() int { return c.length }

// Exists reports whether the collection has a header: it has elements, or is a stream that was created.
func (c *Collection) Exists() bool { return c.length > 0 || c.created }

// Edits returns a number that grows with each change since New or Open.
func (c *Collection) Edits() int { return c.edits }

// Paged reports whether the generation has ever had a page.
func (c *Collection) Paged() bool { return c.lastPage > 0 }

// Held returns the sum of what Options.Account has been told.
func (c *Collection) Held() int { return c.held }

// Err returns the first failure to read a page. It wraps [ErrCorrupt].
func (c *Collection) Err() error { return c.err }

func (c *Collection) indexed() bool { return len(c.members.root.entries) > 0 }

func (c *Collection) keys(t *tree, from, to int, reverse bool) iter.Seq2[int, key] {
	from, to = max(from, 0), min(to, c.length)
	return func(yield func(int, key) bool) {
		if from >= to || c.err != nil {
			return
		}
		rank, step := from-1, 1
		if reverse {
			rank, step = to, -1
		}
		t.walk(t.root, from, to, reverse, func(k key) bool {
			rank += step
			return yield(rank, k) && c.err == nil
		})
	}
}

func (c *Collection) elementsOf(keys iter.Seq2[int, key]) iter.Seq[Element] {
	return func(yield func(Element) bool) {
		for _, k := range keys {
			if !yield(c.element(k)) {
				return
			}
		}
	}
}

// Range yields the elements with ranks in [from, to). The collection must not change meanwhile.
func (c *Collection) Range(from, to int, reverse bool) iter.Seq[Element] {
	return c.elementsOf(c.keys(&c.elements, from, to, reverse))
}

// At returns the element at a rank, or the zero Element if there is none.
func (c *Collection) At(rank int) Element {
	for _, k := range c.keys(&c.elements, rank, rank+1, false) {
		return c.element(k)
	}
	return Element{}
}

// Positions yields the ranks in [from, to) that hold value. The collection must not change meanwhile.
func (c *Collection) Positions(value []byte, from, to int, reverse bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		for rank, k := range c.keys(&c.elements, from, to, reverse) {
			equal := c.compareValue(k, value) == 0
			c.forget(k.large) // a long search must not hold all values
			if equal && !yield(rank) {
				return
			}
		}
	}
}

// Insert adds a value to a list, at a rank from 0 to Len.
func (c *Collection) Insert(rank int, value []byte) { c.insert(Element{Value: value}, rank) }

func (c *Collection) insert(e Element, rank int) {
	if c.err != nil {
		return
	}
	k := c.newKey(e, c.opts.inlineElementBytes())
	c.elements.insert(k, rank)
	c.length++
	c.edits++
	if c.indexed() {
		c.members.insert(k, 0)
	} else if c.kind == SortedSet && c.elements.root.level > 0 {
		for _, k := range c.keys(&c.elements, 0, c.length, false) {
			c.members.insert(k, 0)
		}
	}
}

// RemoveRange deletes the elements with ranks in [from, to).
func (c *Collection) RemoveRange(from, to int) {
	from, to = max(from, 0), min(to, c.length)
	if from >= to || c.err != nil {
		return
	}
	c.elements.remove(from, to, c.release)
	c.length -= to - from
	c.edits++
}

// release removes what else belongs to a key that leaves the tree of elements.
func (c *Collection) release(k key) {
	if c.indexed() && c.err == nil {
		rank := c.mustFind(&c.members, c.element(k))
		if c.err == nil {
			c.members.remove(rank, rank+1, func(key) {})
		}
	}
	c.free(k.large)
}

func (c *Collection) mustFind(t *tree, e Element) int {
	rank, _, found := t.search(e)
	if !found {
		c.corrupt("the two trees of the sorted set differ")
	}
	return rank
}

// Score looks up a member of a set or a sorted set.
func (c *Collection) Score(member []byte) (score float64, found bool) {
	_, k, found := c.lookup(member)
	return k.score, found
}

// lookup returns the rank of a member: in members if that tree is in use, and otherwise in elements.
func (c *Collection) lookup(member []byte) (rank int, k key, found bool) {
	switch {
	case c.kind == Set || c.kind == Stream:
		return c.elements.search(Element{Value: member})
	case c.indexed():
		return c.members.search(Element{Value: member})
	}
	for rank, k := range c.keys(&c.elements, 0, c.length, false) {
		if c.compareValue(k, member) == 0 {
			return rank, k, true
		}
	}
	return 0, key{}, false
}

// Rank returns the rank of a member of a set or a sorted set.
func (c *Collection) Rank(member []byte) (rank int, found bool) {
	rank, k, found := c.lookup(member)
	if found && c.indexed() {
		rank = c.mustFind(&c.elements, Element{member, k.score})
	}
	return rank, found
}

// CountBelow returns how many elements of a sorted set have a lower score, or with orEqual no higher one.
func (c *Collection) CountBelow(score float64, orEqual bool) int {
	if orEqual && math.IsInf(score, 1) {
		return c.length
	}
	if orEqual {
		score = math.Nextafter(score, math.Inf(1))
	}
	rank, _, _ := c.elements.search(Element{Score: score})
	return rank
}

// CountBelowMember returns how many members of a sorted set are less than member, or equal to it with orEqual. As in Redis, the
// result is meaningful only if all have the same score.
func (c *Collection) CountBelowMember(member []byte, orEqual bool) int {
	rank, _, found := c.elements.search(Element{Value: member, Score: c.At(0).Score})
	if found && orEqual {
		rank++
	}
	return rank
}

// Add puts a member into a set or a sorted set, or changes its score. It reports whether the member is new.
// A stream takes the elements that Range yields of another, in that order.
func (c *Collection) Add(e Element) (added bool) {
	if e.Score == 0 {
		e.Score = 0 // not negative zero
	}
	old, found := c.Score(e.Value)
	if found && old == e.Score {
		return false
	}
	if found {
		c.Remove(e.Value)
	}
	c.insert(e, 0)
	return !found
}

// Remove deletes a member of a set or a sorted set, and reports whether it was present.
func (c *Collection) Remove(member []byte) bool {
	rank, found := c.Rank(member)
	if found {
		c.RemoveRange(rank, rank+1)
	}
	return found
}

// MembersFrom yields the members of a set or a sorted set in byte order, beginning at start. If ordered is
// false, the collection is one node, and all its members are yielded by rank.
func (c *Collection) MembersFrom(start []byte) (members iter.Seq[Element], ordered bool) {
	if c.elements.root.level == 0 {
		return c.Range(0, c.length, false), false
	}
	t := &c.elements
	if c.indexed() {
		t = &c.members
	}
	rank, _, _ := t.search(Element{Value: start})
	return c.elementsOf(c.keys(t, rank, c.length, false)), true
}
