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
	// evictedShare makes a pass due once evictions may have left a stale entry for every so many current ones.
	evictedShare = 5
	// Any other removal makes a pass due after removalDelay, so that one pass serves a whole series of them. The passes over a
	// large table also wait restFactor times as long as the last one has worked.
	removalDelay = time.Minute
	restFactor   = 50
	// Each table gets a pass every routineInterval, for the removals that a restart or a change of leaders has made its node forget.
	// The first is firstRoutineDelay after the start.
	routineInterval   = 24 * time.Hour
	firstRoutineDelay = time.Hour
	// failureDelay is the pause after a pass that has failed.
	failureDelay = 10 * time.Second
)

// Cleaner decides when this node removes the entries of absent rows. Rows are evicted and deleted by range without the program's
// functions, so their entries stay. The leader of each shard counts such removals, and walks the entries that its shards hold.
type Cleaner struct {
	host  *replication.Host
	store Store

	mu          sync.Mutex // protects the fields below
	tables      map[Rows]*cleanup
	nextRoutine time.Time
}

// cleanup is what a Cleaner knows about one table.
type cleanup struct {
	removed     base.RemovedRows // since the last pass began
	firstRemove time.Time        // of those; zero if there are none
	routine     bool             // a routine pass is due
	notBefore   time.Time        // after a failure
	last        passResult       // zero before the first pass
	lastEnded   time.Time
}

func (c *Cleaner) init(h *replication.Host, store Store) {
	c.host = h
	c.store = store
	c.tables = map[Rows]*cleanup{}
	c.nextRoutine = time.Now().Add(firstRoutineDelay)
}

// Due collects the removals of the node's shards, and reports whether Run has work. It does no I/O.
func (c *Cleaner) Due() bool {
	_, _, due := c.next(false)
	return due
}

// Run makes the passes that are due, one after the other. It must not run twice at a time.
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

// next returns the pass that has been due for longest. With begin, it counts that pass as begun, and also returns what was known
// about the table before.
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
	p.urgent = chosen.last.shards > 0 && chosen.fallsBehind()
	// The leaders of the other shards have not seen the deletion of a single primary.
	p.allShards = chosen.removed.Deleted > 0 && chosen.hasRested(now)
	before = *chosen
	chosen.routine = false
	chosen.removed.Evicted = 0
	if p.allShards || chosen.removed.Deleted == 0 {
		chosen.removed.Deleted = 0
		chosen.firstRemove = time.Time{}
	}
	return p, before, true
}

// collect takes the removals from the shards, and marks all guarded tables once a routine pass is due.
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

// finish records the end of a pass. After a failure, the reasons for the pass count again.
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
	wanted := t.routine || t.fallsBehind() || t.hasRested(now)
	return wanted && !now.Before(t.notBefore)
}

// fallsBehind reports whether evictions may have left many stale entries, compared with those that the last pass has kept.
func (t *cleanup) fallsBehind() bool {
	return t.removed.Evicted > 0 && t.removed.Evicted*int64(max(t.last.indexes, 1))*evictedShare >= t.last.keptOnLed
}

// hasRested reports whether there are removals, and they have waited long enough.
func (t *cleanup) hasRested(now time.Time) bool {
	return !t.firstRemove.IsZero() && now.Sub(t.firstRemove) >= removalDelay && now.Sub(t.lastEnded) >= restFactor*t.last.worked
}
