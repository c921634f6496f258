package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

const (
	// sweepInterval is the least time between two walks of the registry, and the least age of a record
	// that is removed.
	sweepInterval = time.Minute
	// sweepPause is how many times its own duration passes after the check of a live collection.
	sweepPause = 20
	sweepBatch = 256
	// sweepWorkers share disk syncs, so that the sweeper keeps up with many clients.
	sweepWorkers = 16
	// recordReuse is how long a server relies on a record that it wrote. A busy queue is created again
	// each time that it has run empty.
	recordReuse      = 10 * time.Second
	maxRecordedBytes = 4 << 20
)

// recordPaged adds primaries to the registry, ahead of the transaction that gives them pages. It uses
// the cache itself, since the client's permissions concern only its keys.
func (s *Server) recordPaged(ctx context.Context, primaries []string) error {
	if len(primaries) == 0 {
		return nil
	}
	now := time.Now()
	slices.Sort(primaries)
	primaries = slices.DeleteFunc(slices.Compact(primaries), func(primary string) bool {
		at, found := s.recorded.get(primary)
		return found && now.Sub(at) < recordReuse
	})
	if len(primaries) == 0 {
		return nil
	}
	ops := make([]cache.Op, len(primaries))
	for i, primary := range primaries {
		ops[i] = cache.PutOp(cache.K(collection.Registry, primary), nil)
	}
	_, err := s.cache.MultiPut(ctx, ops)
	if mayBeApplied(err) { // the client's own write is not
		return fmt.Errorf("%w: the collection could not be registered; retry the command", cache.ErrUnavailable)
	} else if err != nil {
		return err
	}
	for _, primary := range primaries {
		s.recorded.put(primary, now, len(primary))
	}
	return nil
}

// runSweeper deletes the pages of collections that no longer exist.
func (s *Server) runSweeper() {
	for backoff.Sleep(s.ctx, sweepInterval); s.ctx.Err() == nil; backoff.Sleep(s.ctx, sweepInterval) {
		if err := s.sweep(); err != nil && !unavailable(err) {
			s.log.Warn("cannot delete the pages of removed Redis collections", "error", err)
		}
	}
}

// sweeps reports whether no other server is the master. Several sweepers would only waste work.
func (s *Server) sweeps() bool {
	t := s.topology()
	other := func(m cache.Member) bool { return !m.Self && t.master != nil && m.ID == t.master.node }
	return t.serving && t.primary && !slices.ContainsFunc(s.cache.Members(), other)
}

// sweep walks the registry once. It continues after a record that fails, and returns the first error.
func (s *Server) sweep() (failure error) {
	for r := cache.Primary(collection.Registry); s.sweeps(); {
		began := time.Now()
		ctx, cancel := s.timeout()
		t := txn{r: direct{ctx, s.cache}}
		records := slices.Collect(t.scan(r, cache.Limit(sweepBatch)))
		cancel()
		if t.err != nil || len(records) == 0 {
			return cmp.Or(failure, t.err)
		}
		busy, err := s.sweepRecords(records)
		failure = cmp.Or(failure, err)
		if !busy {
			backoff.Sleep(s.ctx, min(sweepPause*time.Since(began), sweepInterval))
		}
		r = r.After(records[len(records)-1].Key, false)
	}
	return failure
}

// sweepRecords reports whether there was anything to delete.
func (s *Server) sweepRecords(records []cache.Item) (busy bool, _ error) {
	deleted, errs := make([]bool, len(records)), make([]error, len(records))
	var workers sync.WaitGroup
	for first := range min(sweepWorkers, len(records)) {
		workers.Go(func() {
			for i := first; i < len(records); i += sweepWorkers {
				deleted[i], errs[i] = s.sweepRecord(records[i])
			}
		})
	}
	workers.Wait()
	return slices.Contains(deleted, true), cmp.Or(errs...)
}

// sweepRecord deletes the dead generations of a primary. The record itself goes in a later walk, because
// a listing that has seen the pages may still need it.
func (s *Server) sweepRecord(record cache.Item) (deleted bool, _ error) {
	primary, inUse := record.Key.Secondary, false
	for from := pagesOf(primary).Start; ; {
		g, err := s.findGeneration(from)
		if err == nil && g.dead {
			err = s.deletePages(g)
		}
		if err != nil {
			return deleted, err
		}
		if g.pages == (cache.Range{}) {
			break
		}
		inUse = true
		deleted = deleted || g.dead
		from = g.pages.End
	}
	if inUse || time.Since(record.Version.Time()) < sweepInterval+s.opts.RequestTimeout {
		return deleted, nil
	}
	return s.dropRecord(record)
}

// storedGeneration is what the sweeper has read about a generation.
type storedGeneration struct {
	pages  cache.Range // zero if there is no generation
	dead   bool
	checks []cache.Op // must hold for the first deletion
}

// findGeneration returns the first generation with a page at or after from.
//
// The order of the reads makes a transaction unnecessary. A page never precedes both the lease and the
// header, and the header replaces the lease atomically. So if a page is seen, then no lease and then no
// header, the generation has ended. The first two are one read, because the lease sorts first.
//
// Expiry is the exception: an EXPIRE in flight, or from a node with a slower clock, can extend a header that
// a read saw as expired. Only a write that checks its absence makes that final.
func (s *Server) findGeneration(from cache.Key) (stored storedGeneration, _ error) {
	ctx, cancel := s.timeout()
	defer cancel()
	t := txn{r: direct{ctx, s.cache}}
	first := t.peek(from, cache.KeysOnly()).Key.Secondary
	g, found := collection.GenerationOf(first)
	if !found {
		return stored, t.err
	}
	stored.pages = cache.Primary(from.Primary).Prefix(g.Prefix())
	if first == g.Lease() {
		return stored, nil
	}
	c, occupied := t.peekCollection(from.Primary)
	stored.dead = c == nil || c.Generation() != g
	if !occupied {
		stored.checks = []cache.Op{cache.CheckOp(cache.K(from.Primary, ""), 0)}
	}
	return stored, t.err
}

// deletePages avoids DeleteRange. Each of those is an event with a restore point, and they would
// displace the events that an operator needs.
func (s *Server) deletePages(g storedGeneration) error {
	r, checks := g.pages, g.checks
	for limit := sweepBatch; ; {
		ctx, cancel := s.timeout()
		t, rest := txn{r: direct{ctx, s.cache}}, r
		var ops []cache.Op
		for page := range t.scan(r, cache.KeysOnly(), cache.Limit(limit)) {
			ops = append(ops, cache.DeleteOp(page.Key))
			rest = r.After(page.Key, false)
		}
		if t.err == nil && len(ops) > 0 {
			_, t.err = s.cache.MultiPut(ctx, slices.Concat(checks, ops))
		}
		cancel()
		switch {
		case errors.Is(t.err, cache.ErrVersionMismatch): // the next walk looks again
			return nil
		case errors.Is(t.err, cache.ErrTooLarge) && len(ops) > 1:
			limit = len(ops) / 2
		case t.err != nil || len(ops) < limit:
			return t.err
		default:
			r = rest
			checks = nil
		}
	}
}

// peekCollection returns the collection at a primary without its pages, or nil. occupied reports whether
// the primary has a header or a string.
func (t *txn) peekCollection(primary string) (_ *collection.Collection, occupied bool) {
	header := t.peek(cache.K(primary, ""))
	occupied = header.Exists() && header.Key.Secondary == ""
	if !occupied || !isHeader(header) {
		return nil, occupied
	}
	c, err := collection.Open(header.Value, collection.Options{})
	t.fail(err)
	return c, true
}

// dropRecord removes the record of a primary that had no pages. A collection that has had some gets new ones
// without another record, so it keeps this one.
func (s *Server) dropRecord(record cache.Item) (dropped bool, _ error) {
	ctx, cancel := s.timeout()
	defer cancel()
	t, primary := txn{r: direct{ctx, s.cache}}, record.Key.Secondary
	if c, _ := t.peekCollection(primary); c != nil && c.Paged() {
		return false, nil
	}
	// Such a collection may have grown and been removed meanwhile.
	if first := t.peek(pagesOf(primary).Start, cache.KeysOnly()); t.err != nil || collection.IsPage(first.Key.Secondary) {
		return false, t.err
	}
	_, err := s.cache.Delete(ctx, record.Key, cache.IfVersion(record.Version))
	if errors.Is(err, cache.ErrVersionMismatch) {
		return false, nil
	}
	return true, err
}
