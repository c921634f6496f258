package collection

import (
	"maps"
	"slices"
)

// Change is a write to the primary of a collection.
type Change struct {
	Secondary string // empty for the header
	Value     []byte // nil deletes the item
}

// Changes returns what has changed since New or Open, each page once and the header last. If the
// collection no longer exists, the last change deletes the header.
func (c *Collection) Changes() (changes []Change) {
	if c.edits == 0 || c.err != nil {
		return nil
	}
	for _, number := range slices.Sorted(maps.Keys(c.pages)) {
		content := c.pages[number]
		if !content.dirty {
			continue
		}
		if content.node != nil {
			content.value = encodePage(content.node, c.kind)
		}
		changes = append(changes, Change{c.generation.page(number), content.value})
	}
	if !c.Exists() {
		return append(changes, Change{})
	}
	return append(changes, Change{Value: c.encodeHeader(c.generation)})
}

// Copy passes all items of a collection that exists to write, under another generation and with the
// header last. It stops before the header if a page cannot be read, and returns [Collection.Err].
func (c *Collection) Copy(g Generation, write func(Change)) error {
	copied := map[uint64]bool{}
	var visit func(n *node)
	visit = func(n *node) {
		for i, e := range n.entries {
			if e.large != 0 && !copied[e.large] {
				copied[e.large] = true
				write(Change{g.page(e.large), c.element(e.key).Value})
				c.forget(e.large)
			}
			if n.level == 0 {
				continue
			}
			if copied[e.child] {
				c.corrupt("page %d has two parents", e.child)
			}
			copied[e.child] = true
			child := c.child(n, i)
			if child == nil {
				return
			}
			write(Change{g.page(e.child), encodePage(child, c.kind)})
			visit(child)
			c.forget(e.child)
		}
	}
	visit(c.elements.root)
	visit(c.members.root)
	if c.err == nil {
		write(Change{Value: c.encodeHeader(g)})
	}
	return c.err
}
