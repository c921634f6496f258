package redis

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

const (
	// censusPause is how many times its own duration passes before the next census, which keeps
	// counting to 2% of one core.
	censusPause = 50
	// censusWait is how long the INFO that starts a census waits for it. Some clients send INFO on
	// every new connection.
	censusWait = 250 * time.Millisecond
	// expirySample is how many keys of a database are examined for their TTL.
	expirySample = 64
)

// census holds the figures of INFO that take a scan. They are counted in the background, on demand.
type census struct {
	mu      sync.Mutex
	running bool
	next    time.Time // the earliest start of the next run
	sizes   [Databases]databaseSize
}

type databaseSize struct {
	keys       int64
	expiring   int64 // estimated
	averageTTL int64 // estimated, in milliseconds
}

// refreshCensus starts a census if one is due, and briefly waits for it.
func (s *Server) refreshCensus() {
	c := &s.census
	c.mu.Lock()
	due := !c.running && !time.Now().Before(c.next)
	c.running = c.running || due
	c.mu.Unlock()
	if !due {
		return
	}
	done := make(chan struct{})
	s.workers.Go(func() {
		defer close(done)
		s.takeCensus()
	})
	select {
	case <-done:
	case <-time.After(censusWait):
	}
}

func (s *Server) takeCensus() {
	began := time.Now()
	sizes := s.census.figures()
	for db := range database(Databases) {
		size, err := s.measure(db)
		if err != nil {
			s.log.Debug("cannot count the Redis keys for INFO", "error", err)
			break
		}
		sizes[db] = size
	}
	c := &s.census
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sizes = sizes
	c.next = time.Now().Add(censusPause * time.Since(began))
	c.running = false
}

func (c *census) figures() [Databases]databaseSize {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sizes
}

// measure counts the keys of a database, or as many as it reaches within maxListingTime.
func (s *Server) measure(db database) (size databaseSize, err error) {
	ctx, cancel := s.timeout()
	defer cancel()
	t := txn{s: s, ctx: ctx, r: direct{ctx, s.cache}, db: db}
	var sample []string
	for key := range t.keys("", "", 0) {
		size.keys++
		if len(sample) < expirySample {
			sample = append(sample, key)
		} else if i := rand.Int64N(size.keys); i < expirySample {
			sample[i] = key
		}
	}
	if t.err != nil && !errors.Is(t.err, errTooSlow) {
		return size, t.err
	}
	expiring, totalTTL, err := s.sampleExpiry(db, sample)
	if expiring > 0 {
		size.expiring = size.keys * expiring / int64(len(sample))
		size.averageTTL = totalTTL / expiring
	}
	return size, err
}

// sampleExpiry returns how many of the keys expire, and the sum of their TTLs in milliseconds.
func (s *Server) sampleExpiry(db database, keys []string) (expiring, totalTTL int64, err error) {
	ctx, cancel := s.timeout()
	defer cancel()
	t := txn{r: direct{ctx, s.cache}}
	for _, key := range keys {
		// Eviction would count a scan of exactly one primary as a use of the key.
		r := cache.PrimaryPrefix(db.prefix() + key)
		for item := range t.scan(r, cache.KeysOnly(), cache.Limit(1)) {
			if !item.ExpiresAt.IsZero() {
				expiring++
				totalTTL += max(time.Until(item.ExpiresAt).Milliseconds(), 0)
			}
		}
	}
	return expiring, totalTTL, t.err
}

// keyspaceInfo returns the lines of INFO for the databases that the client may monitor or read.
func (c *conn) keyspaceInfo() (lines []string) {
	ctx, cancel := c.s.timeout()
	defer cancel()
	monitors := check(ctx, c.session, cache.MayMonitor|cache.MayOperate, cache.All()) == nil
	for db, size := range c.s.census.figures() {
		if size.keys > 0 && (monitors || check(ctx, c.session, cache.MayRead, database(db).ranges("")...) == nil) {
			lines = append(lines, fmt.Sprintf("db%d:keys=%d,expires=%d,avg_ttl=%d", db, size.keys, size.expiring, size.averageTTL))
		}
	}
	return lines
}
