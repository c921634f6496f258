package collection

import (
	"bytes"
	"fmt"
)

// pager holds the pages that a collection has read or changed. It keeps its first error in err, and reads no more pages after that.
type pager struct {
	opts       Options
	kind       Kind
	generation Generation
	lastPage   uint64 // the highest page number allocated so far; numbers are not reused
	lastStored uint64 // the value of lastPage in the stored header
	pages      map[uint64]page
	held       int // bytes of memory charged for the pages that were read; see Options.Account
	err        error
}

// page holds either a tree node or a large value. A page with neither has been freed.
type page struct {
	node  *node
	value []byte
	dirty bool
	bytes int // the memory charged for the page when it was read; 0 for a new or changed page
}

func (p *pager) corrupt(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
	}
}

func (p *pager) keep(number uint64, content page) {
	if p.pages == nil {
		p.pages = map[uint64]page{}
	}
	p.pages[number] = content
}

func (p *pager) allocate(content page) uint64 {
	content.dirty = true
	p.lastPage++
	p.keep(p.lastPage, content)
	return p.lastPage
}

// free deletes a page. It ignores the number 0.
func (p *pager) free(number uint64) {
	if number > p.lastStored {
		delete(p.pages, number)
	} else if number != 0 {
		p.keep(number, page{dirty: true})
	}
}

func (p *pager) read(number uint64) (value []byte) {
	if p.err == nil && p.opts.Read != nil {
		value = p.opts.Read(p.generation.page(number))
	}
	if len(value) == 0 {
		p.corrupt("page %d is missing", number)
	}
	return value
}

// child returns child i of a branch, or nil after an error. The reads of a transaction attempt need not come from one snapshot,
// so after a concurrent write even an intact store can return a child that does not match its parent.
func (p *pager) child(parent *node, i int) *node {
	e := &parent.entries[i]
	content, known := p.pages[e.child]
	if !known {
		stored := p.read(e.child)
		if n, ok := decodePage(stored, p.kind, p.lastStored); ok {
			content = page{node: n, bytes: len(stored) + len(n.entries)*entryMemory}
			p.keep(e.child, content)
			p.account(content.bytes)
		}
	}
	if n := content.node; n == nil || n.level != parent.level-1 || n.count() != e.count {
		p.corrupt("page %d does not match its parent", e.child)
	}
	if p.err != nil {
		return nil
	}
	return content.node
}

// edit is like child, but marks the page as dirty, because the caller will change the node.
func (p *pager) edit(parent *node, i int) *node {
	n := p.child(parent, i)
	p.keep(parent.entries[i].child, page{node: n, dirty: true})
	return n
}

// forget releases the memory of a page, unless it has changed.
func (p *pager) forget(number uint64) {
	if content, known := p.pages[number]; known && !content.dirty {
		delete(p.pages, number)
		p.account(-content.bytes)
	}
}

func (p *pager) account(bytes int) {
	p.held += bytes
	if p.opts.Account != nil {
		p.opts.Account(bytes)
	}
}

// newKey returns the tree key for an element, with a copy of its value. A value longer than inline bytes gets its own page, and
// the tree key holds only a prefix of it.
func (p *pager) newKey(e Element, inline int) key {
	e.Value = bytes.Clone(e.Value)
	if len(e.Value) <= inline {
		return key{data: e.Value, score: e.Score}
	}
	return key{data: e.Value[:p.opts.prefixBytes()], score: e.Score, large: p.allocate(page{value: e.Value})}
}

// element returns the element that the tree key k stands for. If k holds only a prefix of a large value, element loads the full
// value from its page.
func (p *pager) element(k key) Element {
	if k.large == 0 {
		return Element{k.data, k.score}
	}
	content, known := p.pages[k.large]
	if !known {
		content.value = p.read(k.large)
		content.bytes = len(content.value)
		p.keep(k.large, content)
		p.account(content.bytes)
	}
	if len(content.value) <= len(k.data) || !bytes.HasPrefix(content.value, k.data) {
		p.corrupt("page %d does not match its element", k.large)
	}
	return Element{content.value, k.score}
}

// compareValue compares the value of k with value, like bytes.Compare. It loads a large value only if its prefix does not decide
// the order.
func (p *pager) compareValue(k key, value []byte) int {
	if k.large != 0 && bytes.HasPrefix(value, k.data) {
		return bytes.Compare(p.element(k).Value, value)
	}
	return bytes.Compare(k.data, value)
}
