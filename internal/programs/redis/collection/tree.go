package collection

import (
	"cmp"
	"slices"
)

// entryWeight is added to the bytes of each entry. It covers the numbers, and bounds the entries of a node.
const entryWeight = 16

// entryMemory is the size of a decoded entry, without its data.
const entryMemory = 56

// key is an element in a leaf. In a branch it is a separator: above all elements of the previous child,
// and not above any of its own. The first entry of a branch has none, and neither has a list.
type key struct {
	data  []byte // the value, or a prefix of a large one; never modified
	large uint64 // the page with the whole value, or 0
	score float64
}

type entry struct {
	key
	child uint64 // in a branch
	count int    // elements under child
}

// node is a leaf, at level 0, or a branch. Only a root leaf can be empty.
type node struct {
	level   int
	entries []entry
}

func (n *node) count() int { return n.countBefore(len(n.entries)) }

func (n *node) countBefore(end int) (count int) {
	if n.level == 0 {
		return end
	}
	for i := range end {
		count += n.entries[i].count
	}
	return count
}

func (n *node) weight() (bytes int) {
	for i := range n.entries {
		bytes += entryWeight + len(n.entries[i].data)
	}
	return bytes
}

type order uint8

const (
	byPosition order = iota
	byValue
	byScore // and then by value
)

// tree is a B+tree with counts. It frees the large values of separators. Those of elements belong to the caller.
type tree struct {
	*pager
	order order
	root  *node
}

func (t *tree) compare(e entry, target Element) int {
	if t.order == byScore && e.score != target.Score {
		return cmp.Compare(e.score, target.Score)
	}
	return t.compareValue(e.key, target.Value)
}

// slot returns where target belongs in a node of a sorted tree.
func (t *tree) slot(n *node, target Element) (i int, found bool) {
	if n.level == 0 {
		return slices.BinarySearchFunc(n.entries, target, t.compare)
	}
	i, found = slices.BinarySearchFunc(n.entries[1:], target, t.compare)
	if found {
		i++
	}
	return i, false
}

// slotAt returns where a rank is in a node, and the rank within that child.
func (n *node) slotAt(rank int) (i, rest int) {
	if n.level == 0 {
		return rank, 0
	}
	for ; i < len(n.entries)-1 && rank >= n.entries[i].count; i++ {
		rank -= n.entries[i].count
	}
	return i, rank
}

// search returns the number of elements below target, and its key if it is present.
func (t *tree) search(target Element) (rank int, k key, found bool) {
	for n := t.root; n != nil; {
		i, found := t.slot(n, target)
		rank += n.countBefore(i)
		if found {
			return rank, n.entries[i].key, true
		}
		if n.level == 0 {
			break
		}
		n = t.child(n, i)
	}
	return rank, key{}, false
}

// leafSize returns the number of elements in the leaf that has a rank, or 0 after an error. It does not read the leaf.
func (t *tree) leafSize(rank int) int {
	for n := t.root; n != nil; {
		if n.level == 0 {
			return len(n.entries)
		}
		i, rest := n.slotAt(rank)
		if n.level == 1 {
			return n.entries[i].count
		}
		n, rank = t.child(n, i), rest
	}
	return 0
}

// walk yields the keys under n with ranks in [from, to), which must not be empty but may extend beyond n.
// It reports whether to continue.
func (t *tree) walk(n *node, from, to int, reverse bool, yield func(key) bool) bool {
	first, _ := n.slotAt(max(from, 0))
	last, _ := n.slotAt(min(to, n.count()) - 1)
	for step := 0; step <= last-first; step++ {
		i := first + step
		if reverse {
			i = last - step
		}
		if n.level == 0 {
			if !yield(n.entries[i].key) {
				return false
			}
			continue
		}
		child, before := t.child(n, i), n.countBefore(i)
		if child == nil || !t.walk(child, from-before, to-before, reverse, yield) {
			return false
		}
		if i != first && i != last { // a long walk must not hold the whole tree
			t.forget(n.entries[i].child)
		}
	}
	return true
}

// insert adds a key: at a rank in a list, and otherwise in order.
func (t *tree) insert(k key, rank int) {
	t.insertUnder(t.root, k, rank)
	if t.overfull(t.root) {
		only := entry{child: t.allocate(page{node: t.root}), count: t.root.count()}
		parent := &node{level: t.root.level + 1, entries: []entry{only}}
		t.split(parent, 0, t.root)
		t.root = parent
	}
}

func (t *tree) insertUnder(n *node, k key, rank int) {
	var i int
	if t.order == byPosition {
		i, rank = n.slotAt(rank)
	} else {
		i, _ = t.slot(n, t.element(k))
	}
	if n.level == 0 {
		n.entries = slices.Insert(n.entries, i, entry{key: k})
		return
	}
	child := t.edit(n, i)
	if child == nil {
		return
	}
	t.insertUnder(child, k, rank)
	n.entries[i].count++
	if t.overfull(child) {
		t.split(n, i, child)
	}
}

func (t *tree) overfull(n *node) bool {
	return len(n.entries) > 1 && !t.fits(n.level, len(n.entries), n.weight())
}

// fits reports whether a node of this size may stay one page.
func (t *tree) fits(level, entries, weight int) bool {
	tooMany := t.kind == Stream && level == 0 && entries > maxLeafEntries
	return weight <= t.opts.PageBytes && !tooMany
}

// splitPoint returns the first entry that leaves an overfull node. A stream grows only at its end, so its nodes can stay full.
func (t *tree) splitPoint(n *node) (at int) {
	if t.kind == Stream {
		return len(n.entries) - 1
	}
	for rest := n.weight() / 2; rest > 0 && at < len(n.entries)-1; at++ {
		rest -= entryWeight + len(n.entries[at].data)
	}
	return at
}

// split moves the upper part of left, which is child i of parent, to a new page.
func (t *tree) split(parent *node, i int, left *node) {
	at := t.splitPoint(left)
	right := &node{level: left.level, entries: slices.Clone(left.entries[at:])}
	left.entries = left.entries[:at]
	added := entry{child: t.allocate(page{node: right}), count: right.count()}
	if left.level > 0 {
		added.key = right.entries[0].key
		right.entries[0].key = key{}
	} else if t.order != byPosition {
		added.key = t.separator(left.entries[at-1].key, right.entries[0].key)
	}
	parent.entries[i].count -= added.count
	parent.entries = slices.Insert(parent.entries, i+1, added)
}

func (t *tree) separator(low, high key) key {
	between := Element{Score: high.score}
	if t.order == byValue || low.score == high.score {
		between.Value = Separator(t.element(low).Value, t.element(high).Value)
	}
	return t.newKey(between, t.opts.inlineSeparatorBytes())
}

// Separator returns the shortest prefix of high that sorts after low, which must be less than high.
func Separator(low, high []byte) []byte {
	for i := range high {
		if i == len(low) || low[i] != high[i] {
			return high[:i+1]
		}
	}
	return high
}

// remove deletes the ranks in [from, to), which must not be empty, and passes their keys to removed.
func (t *tree) remove(from, to int, removed func(key)) {
	t.removeUnder(t.root, from, to, removed)
	for t.root.level > 0 && len(t.root.entries) == 1 {
		only := t.child(t.root, 0)
		if only == nil {
			return
		}
		t.free(t.root.entries[0].child)
		t.root = only
	}
	if len(t.root.entries) == 0 {
		t.root.level = 0
	}
}

func (t *tree) removeUnder(n *node, from, to int, removed func(key)) {
	first, _ := n.slotAt(max(from, 0))
	last, _ := n.slotAt(min(to, n.count()) - 1)
	if n.level == 0 {
		for _, e := range n.entries[first : last+1] {
			removed(e.key)
		}
		n.entries = slices.Delete(n.entries, first, last+1)
		return
	}
	for i := last; i >= first; i-- { // backward, so that the remaining ranks stay valid
		child, before := t.edit(n, i), n.countBefore(i)
		if child == nil {
			return
		}
		t.removeUnder(child, from-before, to-before, removed)
		n.entries[i].count = child.count()
		if len(child.entries) == 0 {
			t.dropChild(n, i)
			last--
		}
	}
	for i := last; i >= first; i-- {
		t.mergeIfSmall(n, i)
	}
}

func (t *tree) dropChild(n *node, i int) {
	t.free(n.entries[i].child)
	t.free(n.entries[i].large)
	n.entries = slices.Delete(n.entries, i, i+1)
	if i == 0 && len(n.entries) > 0 {
		t.free(n.entries[0].large)
		n.entries[0].key = key{}
	}
}

// mergeIfSmall joins child i with a neighbor if it is at most a quarter full and both fit into a page.
func (t *tree) mergeIfSmall(n *node, i int) {
	if child := t.child(n, i); child == nil || len(n.entries) < 2 || child.weight() > t.opts.PageBytes/4 {
		return
	}
	i = max(i, 1)
	left, right := t.child(n, i-1), t.child(n, i)
	if t.err != nil || !t.fits(left.level, len(left.entries)+len(right.entries), left.weight()+right.weight()+len(n.entries[i].data)) {
		return
	}
	t.edit(n, i-1)
	if right.level > 0 {
		right.entries[0].key = n.entries[i].key
		n.entries[i].key = key{}
	}
	left.entries = append(left.entries, right.entries...)
	n.entries[i-1].count += n.entries[i].count
	t.dropChild(n, i)
}
