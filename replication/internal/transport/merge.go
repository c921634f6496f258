package transport

import (
	"iter"

	"github.com/distributedcache/cache/internal/base"
)

// Cursor is a position in ordered items that arrive in pages.
type Cursor struct {
	Items []base.Item // the items of the current page that were not yielded yet
	// Next returns the next page, which is empty at the end. It may reuse the memory of Items.
	Next func() ([]base.Item, error)
}

// fill gets the next page if the current one is used up, and reports whether there are items.
func (c *Cursor) fill() (bool, error) {
	var err error
	if len(c.Items) == 0 {
		c.Items, err = c.Next()
	}
	return len(c.Items) > 0, err
}

// Merge yields the items of all cursors in key order. The cursors must have no keys in common. It stops at the first error.
func Merge(cursors []*Cursor, reverse bool) iter.Seq2[base.Item, error] {
	return func(yield func(base.Item, error) bool) {
		h := heap{reverse: reverse}
		for _, c := range cursors {
			more, err := c.fill()
			if err != nil {
				yield(base.Item{}, err)
				return
			}
			if more {
				h.cursors = append(h.cursors, c)
			}
		}
		for i := len(h.cursors)/2 - 1; i >= 0; i-- {
			h.down(i)
		}
		for len(h.cursors) > 0 {
			c := h.cursors[0]
			it := c.Items[0]
			if c.Items = c.Items[1:]; !yield(it, nil) {
				return
			}
			more, err := c.fill()
			if err != nil {
				yield(base.Item{}, err)
				return
			}
			if !more {
				last := len(h.cursors) - 1
				h.cursors[0], h.cursors = h.cursors[last], h.cursors[:last]
			}
			h.down(0)
		}
	}
}

// heap is a binary heap of cursors, ordered by their next items.
type heap struct {
	cursors []*Cursor
	reverse bool
}

// down restores the order of the heap below i.
func (h *heap) down(i int) {
	for {
		child := 2*i + 1
		if child >= len(h.cursors) {
			return
		}
		if right := child + 1; right < len(h.cursors) && h.before(right, child) {
			child = right
		}
		if !h.before(child, i) {
			return
		}
		h.cursors[i], h.cursors[child] = h.cursors[child], h.cursors[i]
		i = child
	}
}

func (h *heap) before(i, j int) bool {
	c := h.cursors[i].Items[0].Key.Compare(h.cursors[j].Items[0].Key)
	return (c < 0) != h.reverse
}
