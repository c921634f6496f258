// Package scancache keeps the records of several shards in pages, in key order, so that a scan need not seek in each shard.
//
// A page covers a range of positions. A position is an engine key without its shard, which is unique because each primary is on only
// one shard. Pages include expired records, which the reader skips. A fill creates pages by reading the records from the engine.
//
// # Invariant
//
// A snapshot reads the same records from a page as it would from the engine. Three rules ensure this:
//
//  1. Before a write becomes visible, it marks its keys as stale in their pages, or drops those pages.
//  2. A fill reads from its own snapshot. Its pages start with stale marks for all writes that this snapshot may have missed.
//  3. A snapshot uses only pages that were filled before it was taken, and reads their stale keys from the engine.
//
// # Lock order
//
// Cache.changing, then Fill.mu, then page.mu. Cache.changing is held during a fill, and readers and writes never wait for it.
package scancache
