package kvfsm

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// Retention says what a shard is not to remove yet.
type Retention struct {
	// Shares, if above 1, is for how many shards this one stands. It multiplies the limit for generated IDs.
	Shares    int
	Requests  int           // as many
	Retention time.Duration // and those that are younger
	Least     time.Duration // however many there are; by the clock of this process
	Limit     int           // of what one command removes, so that other commands do not wait long
}

// ExpiredFinder finds what has run out on a shard. It is used by one goroutine.
type ExpiredFinder struct {
	requests [logentry.RequestClasses]requestFinder
	expiry   expiryCursor
	idle     idleShard
}

// maxExpiredSearch is how many entries one search looks at, as long as none of them can be read.
const maxExpiredSearch = 1 << 14

// Find returns what a command may remove now. expired are the entries of the keys among it. resolved is a version
// up to which all writes were applied before the call.
func (d *ExpiredFinder) Find(space storage.Space, m *Machine, now uint64, resolved base.Version, keep Retention) (sweep logentry.Sweep, expired []storage.Expired, err error) {
	site := m.Site()
	if site.Fenced {
		now = uint64(site.Replayed)
	}
	if expired, err = d.readable(space, now, keep.Limit); err != nil {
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

// readable returns expired entries whose records can be read. Others stay, or they would fail the command for all.
func (d *ExpiredFinder) readable(space storage.Space, now uint64, most int) (expired []storage.Expired, err error) {
	for limit := most; ; limit *= 4 {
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
			d.expiry.seen(expired, now)
			return expired[:min(most, len(expired))], nil
		case limit >= maxExpiredSearch:
			d.expiry.moveTo(last + 1)
			return nil, nil
		}
	}
}

// expiryCursor is where the next search for expired keys starts: everything that expired
// before has been removed. Without it each search would step over the deleted entries of
// all earlier ones, until the engine compacts them.
type expiryCursor struct {
	at   uint64    // microseconds since the Unix epoch, as in the expiry index
	key  base.Key  // among the entries of that time, of which there may be millions; zero = the first
	full time.Time // when a search last started at the beginning
}

// fullExpirySearch is how often a search starts at the beginning all the same: a leader
// whose clock is behind may write an entry that expires before the cursor.
const fullExpirySearch = 5 * time.Minute

// startsOver reports whether the next search starts at the beginning.
func (c *expiryCursor) startsOver(now uint64) bool {
	return now < c.at || time.Since(c.full) >= fullExpirySearch
}

func (c *expiryCursor) from(now uint64) (uint64, base.Key) {
	if c.startsOver(now) {
		*c = expiryCursor{full: time.Now()}
	}
	return c.at, c.key
}

func (c *expiryCursor) moveTo(at uint64) { c.at, c.key = at, base.Key{} }

// seen moves the cursor to the first entry that was found, which a transaction may keep from
// being removed, or to the end of the search if it found none.
func (c *expiryCursor) seen(found []storage.Expired, now uint64) {
	if c.moveTo(now); len(found) > 0 {
		c.at, c.key = found[0].At, found[0].Key
	}
}

// lateWrites is how long the cursor waits for writes that are on their way. On an idle shard it would stay behind for good otherwise.
const lateWrites = 30 * time.Second

// awaitWrites keeps the cursor where a write that is still to be applied may expire: a TTL counts from the version.
func (c *expiryCursor) awaitWrites(resolved base.Version, now uint64) {
	if at := max(uint64(resolved), now-min(now, uint64(lateWrites.Microseconds()))); at < c.at {
		c.moveTo(at)
	}
}
