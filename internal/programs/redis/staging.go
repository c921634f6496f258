package redis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// A change of a collection can be too large for one transaction. The command then runs again, and writes the whole
// collection as a new generation: the pages in batches ahead of the commit, and only the header in the transaction. It stays
// atomic, because nothing refers to those pages until then.
const (
	// maxStagedBytes bounds the pages that a command writes ahead. They are in memory until it has run.
	maxStagedBytes = 128 << 20
	// maxStagedKeys bounds the repetitions of a command, since each finds one more key to stage.
	maxStagedKeys = 8
	// A batch is small enough not to delay other writers.
	stagedBatchBytes = 1 << 20
	stagedBatchPages = 1000
	// largeCommandTime replaces a shorter request timeout for a staged command, and for each part of a removal.
	largeCommandTime = time.Minute
)

var errTooMuchStaged = fmt.Errorf("%w: the command changes more than fits a transaction, in collections of over %d MiB; change fewer elements at a time",
	cache.ErrTooLarge, maxStagedBytes>>20)

// stagedKey is a new generation that has a lease.
type stagedKey struct {
	generation collection.Generation
	pages      map[string][]byte // of the current run, by secondary
	stored     map[string]bool   // pages that any run may have written
}

func (s *stagedKey) lease(key string) cache.Key { return cache.K(key, s.generation.Lease()) }

// writeSize is the largest change of a collection that a transaction has written by itself.
type writeSize struct {
	key   string
	bytes int
}

func (t *txn) noteWrite(key string, bytes int) {
	if bytes > t.largest.bytes && t.staged[key] == nil {
		t.largest = writeSize{key, bytes}
	}
}

// stagedPages returns the pages that are in memory, if secondary belongs to a staged generation, and otherwise nil.
func (t *txn) stagedPages(key, secondary string) map[string][]byte {
	if s := t.staged[key]; s != nil && strings.HasPrefix(secondary, s.generation.Prefix()) {
		return s.pages
	}
	return nil
}

// stagePage keeps a page for storeStaged. A nil value removes it.
func (t *txn) stagePage(pages map[string][]byte, change collection.Change) {
	added := len(change.Value) - len(pages[change.Secondary])
	pages[change.Secondary] = change.Value
	if change.Value == nil {
		delete(pages, change.Secondary)
	}
	t.hold(added)
	t.stagedBytes += added
	if t.stagedBytes > t.s.stagingBytes {
		t.fail(errTooMuchStaged)
	}
}

// copyCollection writes all of c to key, under a new generation.
func (t *txn) copyCollection(c *collection.Collection, key string, expires time.Time) error {
	generation, bytes := newGeneration(), 0
	if s := t.staged[key]; s != nil {
		generation = s.generation
		clear(s.pages)
	}
	if c.Paged() {
		t.paged = append(t.paged, key)
	}
	return c.Copy(generation, func(change collection.Change) {
		bytes += len(change.Value) + itemOverhead
		t.noteWrite(key, bytes)
		t.apply(key, change, expires)
	})
}

// storeStaged writes the pages of the staged generations, and makes the commit depend on their leases.
func (t *txn) storeStaged(to store) error {
	for key, s := range t.staged {
		err := t.tx.Delete(s.lease(key), cache.IfPresent())
		if err == nil {
			err = s.store(t.ctx, to, key)
		}
		if err != nil {
			return stagingError(err)
		}
	}
	return nil
}

// stagingError returns the error of a command after a write ahead of its transaction has failed.
func stagingError(err error) error {
	switch {
	case mayBeApplied(err): // the client's own write is not
		return fmt.Errorf("%w: the pages of the collection were not stored in time; retry the command", cache.ErrUnavailable)
	case errors.Is(err, cache.ErrVersionMismatch):
		return fmt.Errorf("%w: the key was evicted or flushed while its pages were written", cache.ErrConflict)
	}
	return err
}

// store writes the pages of this run, and deletes those that only earlier runs had.
func (s *stagedKey) store(ctx context.Context, to store, key string) error {
	for secondary := range s.pages {
		s.stored[secondary] = true
	}
	names := slices.Sorted(maps.Keys(s.stored))
	for limit := stagedBatchPages; len(names) > 0; {
		ops := []cache.Op{cache.CheckOp(s.lease(key), cache.AnyVersion)}
		pages := 0
		for bytes := 0; pages < min(limit, len(names)) && bytes < stagedBatchBytes; pages++ {
			page, value := cache.K(key, names[pages]), s.pages[names[pages]]
			bytes += len(value)
			if value == nil {
				ops = append(ops, cache.DeleteOp(page))
			} else {
				ops = append(ops, cache.PutOp(page, value))
			}
		}
		switch _, err := to.MultiPut(ctx, ops); {
		case errors.Is(err, cache.ErrTooLarge) && pages > 1:
			limit = pages / 2
		case err != nil:
			return err
		default:
			names = names[pages:]
		}
	}
	return nil
}

// runStaged executes the only call in calls again, for as long as staging one more key can make it fit.
func (c *conn) runStaged(calls []call, err error) error {
	k := &calls[0]
	k.staged = map[string]*stagedKey{}
	defer func() { k.staged = nil }()
	for errors.Is(err, cache.ErrTooLarge) && k.oversized != "" && len(k.staged) < maxStagedKeys {
		if err = c.stage(k, k.oversized); err == nil {
			c.work.Release()
			err = c.transact(calls, true)
		}
	}
	if err != nil {
		c.dropLeases(k.staged)
	}
	return err
}

// stage takes the lease of a new generation.
func (c *conn) stage(k *call, key string) error {
	ctx, cancel := c.s.timeout()
	defer cancel()
	k.oversized = ""
	if err := c.s.recordPaged(ctx, []string{key}); err != nil {
		return err
	}
	s := &stagedKey{generation: newGeneration(), pages: map[string][]byte{}, stored: map[string]bool{}}
	k.staged[key] = s
	const margin = 10 // a lease must not end near the deadline, when the sweeper and the commit could disagree about it
	_, err := c.store.Put(ctx, s.lease(key), nil, cache.TTL(margin*c.s.largeTimeout()))
	return stagingError(err)
}

// dropLeases lets the sweeper delete the pages of a command that has failed. A commit that is still under way then fails too.
func (c *conn) dropLeases(staged map[string]*stagedKey) {
	ctx, cancel := c.s.timeout()
	defer cancel()
	for key, s := range staged {
		_, _ = c.store.Delete(ctx, s.lease(key)) // otherwise it expires
	}
}

func (s *Server) largeTimeout() time.Duration { return max(s.opts.RequestTimeout, largeCommandTime) }
