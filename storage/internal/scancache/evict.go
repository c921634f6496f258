package scancache

import (
	"slices"
	"time"
)

// The heat of a page is the number of agingIntervals for which it stays cached without being read. A new page starts with newHeat,
// and each read sets it to readHeat.
const (
	agingInterval = time.Minute
	newHeat       = 2
	readHeat      = 10
)

// evict drops pages until the rest fit, by the CLOCK algorithm: a page that was read gets a second chance.
// REQUIRES: c.changing is held.
func (c *Cache) evict() {
	tables, total := c.tables(), 0
	for _, t := range tables {
		total += len(t.pages)
	}
	for left := 2 * total; left > 0 && c.bytes.Load() > c.limit.Load(); left-- {
		c.hand = (c.hand + 1) % total
		if p := pageAt(tables, c.hand); p.heat.Swap(newHeat) <= newHeat {
			c.drop(p)
		}
	}
}

// pageAt returns page i, counting through the pages of all tables.
func pageAt(tables []table, i int) *page {
	for i >= len(tables[0].pages) {
		i -= len(tables[0].pages)
		tables = tables[1:]
	}
	return tables[0].pages[i]
}

// Trim sets the size limit, evicts pages to meet it, and drops the pages that have not been read for a long time. Call it about once
// a second. While a fill is running, it only sets the limit.
func (c *Cache) Trim(now time.Time, limit int64) {
	c.limit.Store(limit)
	if !c.InUse() || !c.changing.TryLock() {
		return
	}
	defer c.changing.Unlock()
	if now.Sub(c.aged) >= agingInterval {
		c.aged = now
		c.age()
	}
	c.evict()
	if c.dropped.Swap(0) > 0 {
		c.removeDropped()
	}
}

// age lowers the heat of all pages, and drops those that reach zero. REQUIRES: c.changing is held.
func (c *Cache) age() {
	for _, t := range c.tables() {
		for _, p := range t.pages {
			if p.heat.Add(-1) <= 0 {
				c.drop(p)
			}
		}
	}
}

// removeDropped removes the dropped pages from their tables, and the tables that become empty. REQUIRES: c.changing is held.
func (c *Cache) removeDropped() {
	var tables []table
	for _, t := range c.tables() {
		if t.pages = slices.DeleteFunc(slices.Clone(t.pages), (*page).isDropped); len(t.pages) > 0 {
			tables = append(tables, t)
		}
	}
	c.publish(tables, nil)
}
