package kvfsm

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// Retention limits what a sweep may remove from a shard.
type Retention struct {
	// Shares, if above 1, is the number of shards into which this one can be split. It multiplies the limit for generated IDs.
	Shares    int
	Requests  int           // keep at most this many request IDs
	Retention time.Duration // keep request IDs for at most this long
	MinAge    time.Duration // minimum age before any ID is removed, by this process's monotonic clock
	Limit     int           // entries that one command may remove, so that other commands do not wait long
}

// ExpiredFinder finds the expired keys and request IDs of a shard. It is used by one goroutine.
type ExpiredFinder struct {
	requests [logentry.RequestClasses]requestFinder
	expiry   expiryCursor
	idle     idleShard
}

// maxExpiredSearch bounds the entries that one search examines while it finds only unreadable records.
const maxExpiredSearch = 1 << 14

// Find returns a sweep of what may be removed now, and the expiry index entries of the keys in that sweep. resolved is a version
// up to which all writes were applied before the call.
func (d *ExpiredFinder) Find(space storage.Space, m *Machine, now uint64, resolved base.Version, keep Retention) (sweep logentry.Sweep, expired []storage.Expired, err error) {
	site := m.Site()
	if site.Fenced {
		now = uint64(site.Replayed)
	}
	if expired, err = d.findReadable(space, now, keep.Limit); err != nil {
		return sweep, nil, err
	}
	d.expiry.awaitWrites(resolved, now)
	for _, e := range expired {
		sweep.Expired = append(sweep.Expired, logentry.Expired{Key: e.Key, At: e.At, Version: e.Version})
	}
	for class, to := range [...]*uint64{logentry.CallerRequests: &sweep.RequestsTo, logentry.GeneratedRequests: &sweep.GeneratedTo} {
		if *to, err = d.requests[class].find(space, &m.requests.indexes[class], site.Fenced, now, keep.of(logentry.RequestClass(class))); err != nil {
			break
		}
	}
	return sweep, expired, err
}

// findReadable returns up to maxEntries expired entries whose records can be read. It skips unreadable records, because one of
// them would fail the whole sweep command.
func (d *ExpiredFinder) findReadable(space storage.Space, now uint64, maxEntries int) (expired []storage.Expired, err error) {
	for limit := maxEntries; ; limit *= 4 {
		from, first := d.expiry.from(now)
		found, err := space.Expired(from, first, now, limit)
		if err != nil {
			return nil, err
		}
		last, all := uint64(0), len(found)
		if all > 0 {
			last = found[all-1].At
		}
		expired = slices.DeleteFunc(found, func(e storage.Expired) bool {
			_, err := space.Head(e.Key)
			return err != nil
		})
		switch {
		case len(expired) > 0 || all < limit:
			d.expiry.advanceTo(expired, now)
			return expired[:min(maxEntries, len(expired))], nil
		case limit >= maxExpiredSearch:
			d.expiry.moveTo(last + 1)
			return nil, nil
		}
	}
}

// expiryCursor is where the next search for expired keys starts. Everything that expired earlier has been removed. Without the
// cursor, each search would step over the tombstones that all earlier sweeps have left, until the engine compacts them.
type expiryCursor struct {
	at             uint64    // microseconds since the Unix epoch, as in the expiry index
	key            base.Key  // position among the entries of that time, which may be millions; zero = the first
	lastFullSearch time.Time // when a search last started at the beginning
}

// fullExpirySearch is how often a search ignores the cursor and starts at the beginning. A leader with a slow clock may write an
// entry that expires before the cursor.
const fullExpirySearch = 5 * time.Minute

// startsOver reports whether the next search starts at the beginning.
func (c *expiryCursor) startsOver(now uint64) bool {
	return now < c.at || time.Since(c.lastFullSearch) >= fullExpirySearch
}

func (c *expiryCursor) from(now uint64) (uint64, base.Key) {
	if c.startsOver(now) {
		*c = expiryCursor{lastFullSearch: time.Now()}
	}
	return c.at, c.key
}

func (c *expiryCursor) moveTo(at uint64) { c.at, c.key = at, base.Key{} }

// advanceTo moves the cursor to the first entry that a search found, since a transaction's lock may prevent its removal. If the
// search found nothing, the cursor moves to now.
func (c *expiryCursor) advanceTo(found []storage.Expired, now uint64) {
	if c.moveTo(now); len(found) > 0 {
		c.at, c.key = found[0].At, found[0].Key
	}
}

// maxWriteDelay bounds how long the cursor waits for writes in flight. Without the bound, it would never advance on an idle shard.
const maxWriteDelay = 30 * time.Second

// awaitWrites holds the cursor back to the earliest time at which a write that is not yet applied could expire. A TTL counts from
// the write's version, which can be as low as resolved.
func (c *expiryCursor) awaitWrites(resolved base.Version, now uint64) {
	if at := max(uint64(resolved), now-min(now, uint64(maxWriteDelay.Microseconds()))); at < c.at {
		c.moveTo(at)
	}
}
