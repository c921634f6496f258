package indexes

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

const (
	// evictedShare makes a pass due once evictions may have left one stale entry for every evictedShare current entries.
	evictedShare = 5
	// Any other removal makes a pass due after removalDelay, so that one pass serves a whole series of removals. Such a pass also
	// waits for pauseFactor times the working time of the previous pass, which limits the load on large tables.
	removalDelay = time.Minute
	pauseFactor  = 50
	// Each table gets a pass every routineInterval, because a restart or a change of leaders loses the counts of removals. The
	// first such pass is due firstRoutineDelay after the node starts.
	routineInterval   = 24 * time.Hour
	firstRoutineDelay = time.Hour
	// failureDelay is the pause after a pass that has failed.
	failureDelay = 10 * time.Second
)

// Cleaner decides when this node removes the index entries of absent rows. Evictions and range deletions remove rows without
// running the program's index functions, so the entries stay behind. The leader of each shard counts such removals, and eventually
// walks the entries on its shards to delete the stale ones. Such a walk is called a pass.
type Cleaner struct {
	host  *replication.Host
	store Store

	mu          sync.Mutex // protects the fields below
	tables      map[Rows]*cleanup
	nextRoutine time.Time
}

// cleanup is what a Cleaner knows about one table.
type cleanup struct {
	removed     base.RemovedRows // the rows removed since the last pass began
	firstRemove time.Time        // when the first of those removals was seen; zero if there are none
	routine     bool             // a routine pass is due
	notBefore   time.Time        // the earliest time for the next pass, after a failure
	last        passResult       // zero before the first pass
	lastEnded   time.Time
}

func (c *Cleaner) init(h *replication.Host, store Store) {
	c.host = h
	c.store = store
	c.tables = map[Rows]*cleanup{}
	c.nextRoutine = time.Now().Add(firstRoutineDelay)
}

// Due collects the counts of removed rows from the node's shards, and reports whether Run has work. It does no I/O.
func (c *Cleaner) Due() bool {
	_, _, due := c.next(false)
	return due
}

// Run runs the passes that are due, one after the other. It must not be called concurrently.
func (c *Cleaner) Run(ctx context.Context) (firstErr error) {
	for ctx.Err() == nil {
		p, before, due := c.next(true)
		if !due {
			break
		}
		result, err := p.run(ctx)
		c.finish(p.Rows, before, result, err)
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

// next reports whether a pass is due. If begin is set, it also starts the due pass of the table whose last pass is the oldest: it
// resets the table's counts, and returns the pass and the table's previous state.
func (c *Cleaner) next(begin bool) (p pass, before cleanup, due bool) {
	now := time.Now()
	c.collect(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	var chosen *cleanup
	for rows, t := range c.tables {
		if t.isDue(now) && (chosen == nil || t.lastEnded.Before(chosen.lastEnded)) {
			chosen = t
			p = pass{Rows: rows, host: c.host, store: c.store}
		}
	}
	if chosen == nil || !begin {
		return pass{}, cleanup{}, chosen != nil
	}
	p.urgent = chosen.last.shards > 0 && chosen.manyEvicted()
	// A deletion within one primary is seen only by the leader of its shard, but the row's entries may be on any shard.
	p.allShards = chosen.removed.Deleted > 0 && chosen.removalsDue(now)
	before = *chosen
	chosen.routine = false
	chosen.removed.Evicted = 0
	if p.allShards || chosen.removed.Deleted == 0 {
		chosen.removed.Deleted = 0
		chosen.firstRemove = time.Time{}
	}
	return p, before, true
}

// collect fetches the counts of removed rows from the shards. When the routine pass is due, it marks all guarded tables for it.
func (c *Cleaner) collect(now time.Time) {
	for rows, removed := range c.host.TakeRemovedRows() {
		c.mu.Lock()
		c.table(Rows(rows)).add(removed, now)
		c.mu.Unlock()
	}
	guards := c.host.LocalGuards()
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Before(c.nextRoutine) {
		return
	}
	c.nextRoutine = now.Add(routineInterval)
	for _, guard := range guards {
		c.table(Rows(guard.TableRows)).routine = true
	}
	maps.DeleteFunc(c.tables, func(_ Rows, t *cleanup) bool { return !t.routine }) // these tables have lost their guards
}

// table returns the state of a table. REQUIRES: mu is held.
func (c *Cleaner) table(rows Rows) *cleanup {
	if c.tables[rows] == nil {
		c.tables[rows] = &cleanup{}
	}
	return c.tables[rows]
}

// finish records the end of a pass. After a failure it restores the counts in before, so that the pass becomes due again.
func (c *Cleaner) finish(rows Rows, before cleanup, result passResult, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.table(rows)
	t.lastEnded = time.Now()
	if err == nil {
		t.last = result
		return
	}
	t.notBefore = t.lastEnded.Add(failureDelay)
	t.routine = t.routine || before.routine
	t.add(before.removed, before.firstRemove)
}

func (t *cleanup) add(removed base.RemovedRows, at time.Time) {
	t.removed.Evicted += removed.Evicted
	t.removed.Deleted += removed.Deleted
	if t.firstRemove.IsZero() {
		t.firstRemove = at
	}
}

func (t *cleanup) isDue(now time.Time) bool {
	wanted := t.routine || t.manyEvicted() || t.removalsDue(now)
	return wanted && !now.Before(t.notBefore)
}

// manyEvicted reports whether evictions may have left many stale entries, relative to the entries that the last pass has kept.
func (t *cleanup) manyEvicted() bool {
	return t.removed.Evicted > 0 && t.removed.Evicted*int64(max(t.last.indexes, 1))*evictedShare >= t.last.keptOnLedShards
}

// removalsDue reports whether rows were removed, and the delays of removalDelay and pauseFactor have passed.
func (t *cleanup) removalsDue(now time.Time) bool {
	return !t.firstRemove.IsZero() && now.Sub(t.firstRemove) >= removalDelay && now.Sub(t.lastEnded) >= pauseFactor*t.last.worked
}
