package scancache

// Fills are rationed with credit, which scans earn and fills spend. This keeps the cost of fills low if pages are never read or do
// not fit in the cache. The unit of credit is one step of the engine's iterator.
const (
	// FillItems is how many records a fill reads. That is enough for several pages, which share the cost of its seeks.
	FillItems = 512
	// seekSteps is the cost of a seek in one shard.
	seekSteps = 10
	// A miss earns its own cost as credit, and a fill spends fillPrice times its cost. So fills add 1/fillPrice to the cost of misses.
	fillPrice = 32
	// While the cache has room, a hit earns hitBonus times the cost that it saved. So half of the saving goes to further fills.
	hitBonus = fillPrice / 2
	// maxCredit allows a burst of about 40 fills over 30 shards.
	maxCredit = 1 << 20
)

// cost returns the iterator steps that reading this many items from this many shards takes.
func cost(shards, items int) int64 { return int64(shards*seekSteps + min(items, FillItems)) }

// Hit records that the cache had all the items that a scan asked for.
func (c *Cache) Hit(shards, items int) {
	c.hits.Add(1)
	if hasRoom := c.bytes.Load()+maxPageBytes < c.limit.Load(); hasRoom && c.credit.Load() < maxCredit {
		c.credit.Add(hitBonus * cost(shards, items))
	}
}

// Miss records that a scan had to read items from the engine. It reports whether the scan should fill the cache.
func (c *Cache) Miss(shards, items int) bool {
	c.misses.Add(1)
	price := fillPrice * cost(shards, FillItems)
	if c.credit.Add(cost(shards, items)) < price {
		return false
	}
	c.credit.Add(-price)
	return true
}
