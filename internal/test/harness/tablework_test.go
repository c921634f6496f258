package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/indexes"
)

// Claim, UpdateEach and DeleteEach work on a table of their own. All that their checks need is in its rows, so that the checks still
// hold after a restore or a forced promotion has lost the latest writes.

// chore is a row of that table.
type chore struct {
	Group string
	Due   []int64  // each is a key in the index
	Jobs  []string // the latest that have changed the row
}

const (
	chorePrefix = "work/"
	// lastingGroup has lastingChores rows that are never deleted. Claims move them within the group, and each job changes them all.
	lastingGroup  = "lasting"
	lastingChores = 30
	keptJobs      = 12
	choreLease    = 5 * time.Second
)

func choresByDue() cache.OrderedIndex[chore] {
	return cache.OrderedIndex[chore]{Name: "group", Keys: func(c chore) (keys []cache.Key) {
		for _, due := range c.Due {
			keys = append(keys, cache.K(c.Group, cache.Tuple(due)))
		}
		return keys
	}}
}

func choreKey(group string, n int) cache.Key {
	return cache.K(fmt.Sprint(chorePrefix, group, "/", n), "")
}

// choreChecker is the state of the clients of that table.
type choreChecker struct {
	job    atomic.Int64 // the number of the job that has not finished yet
	groups atomic.Int64 // that single actions have used
}

// work is one action of a worker.
func (k *tableChecker) work(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
	table, err := cache.NewIndexedTable(c, cache.Schema[chore]{
		Name: "work", PrimaryPrefix: chorePrefix, Codec: cache.StrictJSON[chore](), Indexes: []cache.Index[chore]{choresByDue()},
	})
	if err != nil {
		return err
	}
	if k.faults != nil { // the other faults are for the checks of the tickets to find
		faults := k.faults(c)
		injectFaults(table, indexes.Faults{SkipRecheck: faults.SkipRecheck, RepeatRows: faults.RepeatRows})
	}
	w := choreWorker{tableChecker: k, cache: c, table: table, rng: rng}
	if err = w.createLasting(ctx); err == nil {
		err = oneOf(rng, w.runJob, w.runJob, w.claimLasting, w.claimGroup, w.deleteGroup)(ctx)
	}
	if errors.Is(err, cache.ErrIndexNotReady) { // after a recovery
		return table.Build(ctx)
	}
	return err
}

type choreWorker struct {
	*tableChecker
	cache *cache.Cache
	table *cache.IndexedTable[chore]
	rng   *rand.Rand
}

// createLasting returns nil only if all lasting rows exist.
func (w choreWorker) createLasting(ctx context.Context) error {
	var keys []cache.Key
	for n := range lastingChores {
		keys = append(keys, choreKey(lastingGroup, n))
	}
	rows, err := w.table.MultiGet(ctx, keys)
	for n, row := range rows {
		if row.Exists() {
			continue
		}
		if _, err := w.table.Put(ctx, row.Key, chore{Group: lastingGroup, Due: []int64{0, int64(n)}}, cache.IfAbsent()); err != nil {
			return err
		}
	}
	return err
}

// runJob runs the current job or the one before, beside other callers, and often gives up early.
func (w choreWorker) runJob(ctx context.Context) error {
	number := w.chores.job.Load() - int64(oneOf(w.rng, 0, 0, 0, 1))
	job := fmt.Sprint("job ", number)
	counter := cache.K("work counts", job)
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	last := w.rng.Int64N(2 * lastingChores)
	changed, err := w.table.UpdateEach(short, job, choresByDue(), cache.Primary(lastingGroup), func(tx *cache.Tx, e *cache.Entry[chore]) error {
		jobs := append(e.Value.Jobs, job)
		e.Value.Jobs = jobs[max(len(jobs)-keptJobs, 0):]
		for i := range e.Value.Due { // so the row moves ahead in the index
			e.Value.Due[i] += 1000
		}
		return tx.Add(counter, 1)
	}, cache.OnIndexProgress(func(p cache.IndexProgress) {
		if p.Rows > last && p.Rows < lastingChores {
			w.saw("job interrupted")
			cancel()
		}
	}))
	if err != nil {
		return err
	}
	if err := w.checkJob(ctx, number, changed, counter); err != nil {
		return err
	}
	w.chores.job.CompareAndSwap(number, number+1)
	return nil
}

// checkJob requires that a finished job has changed each row once, together with its counter.
func (w choreWorker) checkJob(ctx context.Context, number, changed int64, counter cache.Key) error {
	job := counter.Secondary
	counted, err := w.cache.Get(ctx, counter)
	if err != nil {
		return err
	}
	if changed != lastingChores || string(counted.Value) != strconv.Itoa(lastingChores) {
		w.violation("%s of %d rows returns %d, and has committed %s calls of its function", job, lastingChores, changed, counted.Value)
	}
	for row, err := range w.table.RangeScan(ctx, cache.PrimaryPrefix(chorePrefix+lastingGroup)) {
		if err != nil {
			return err
		}
		others := slices.DeleteFunc(slices.Clone(row.Value.Jobs), func(other string) bool { return other == job })
		mayBeForgotten := w.chores.job.Load()-number > keptJobs/2
		if times := len(row.Value.Jobs) - len(others); times > 1 || times == 0 && !mayBeForgotten {
			w.violation("%s has changed row %v %d times", job, row.Key, times)
		}
	}
	w.saw("job finished")
	return nil
}

// claimLasting competes with other workers and with the jobs. A row whose lease has not ended must not be claimed again.
func (w choreWorker) claimLasting(ctx context.Context) error {
	now := time.Now()
	due := cache.Primary(lastingGroup).Between("", cache.Tuple(now.UnixMicro()))
	before, n := map[cache.Key]chore{}, 1+w.rng.IntN(6)
	rows, err := w.table.Claim(ctx, choresByDue(), due, n, func(e *cache.Entry[chore]) error {
		before[e.Key] = e.Value
		e.Value.Due = []int64{now.Add(choreLease).UnixMicro(), now.Add(2 * choreLease).UnixMicro()}
		return nil
	})
	if len(rows) > n {
		w.violation("a claim of %d rows returns %d", n, len(rows))
	}
	for _, row := range rows {
		if slices.Min(before[row.Key].Due) >= now.UnixMicro() {
			w.violation("row %v is claimed during its lease", row.Key)
		}
		stored, err := w.table.Get(ctx, row.Key)
		if err != nil {
			return err
		}
		if stored.Version < row.Version || stored.Version == row.Version && !slices.Equal(stored.Value.Due, row.Value.Due) {
			w.violation("a claim returns %+v, but the row is %+v", row, stored)
		}
		w.saw("row claimed")
	}
	return err
}

// withGroup calls fn with a new group of some rows. The index also has entries of the group for a deleted row, and for one that is in
// another group now, which must stay as it is.
func (w choreWorker) withGroup(ctx context.Context, fn func(group string, rows int) error) error {
	group, rows := fmt.Sprint("group ", w.chores.groups.Add(1)), w.rng.IntN(5)
	defer func() { _ = w.cache.DeleteRange(ctx, cache.PrimaryPrefix(chorePrefix+group+"/")) }()
	for n := range rows + 2 {
		if _, err := w.table.Put(ctx, choreKey(group, n), chore{Group: group, Due: []int64{w.rng.Int64N(4), 2}}); err != nil {
			return err
		}
	}
	moved := choreKey(group, rows)
	if _, err := w.cache.MultiPut(ctx, []cache.Op{cache.DeleteOp(moved), cache.DeleteOp(choreKey(group, rows+1))}); err != nil {
		return err
	}
	version, err := w.table.Put(ctx, moved, chore{Group: "moved", Due: []int64{0}})
	if err == nil {
		err = fn(group, rows)
	}
	if err != nil {
		return err
	}
	after, err := w.table.MultiGet(ctx, []cache.Key{moved})
	if err == nil && after[0].Version != version {
		w.violation("row %v was changed although it does not match", moved)
	}
	return err
}

func (w choreWorker) claimGroup(ctx context.Context) error {
	return w.withGroup(ctx, func(group string, left int) error {
		for more := true; more && left >= 0; {
			rows, err := w.table.Claim(ctx, choresByDue(), cache.Primary(group), 2, func(e *cache.Entry[chore]) error {
				e.Value.Due = nil
				return nil
			})
			if err != nil {
				return err
			}
			left, more = left-len(rows), len(rows) > 0
		}
		if left != 0 {
			w.violation("claims until an empty result are off by %d rows", left)
		}
		w.saw("queue drained")
		return nil
	})
}

func (w choreWorker) deleteGroup(ctx context.Context) error {
	return w.withGroup(ctx, func(group string, rows int) error {
		deleted, err := w.table.DeleteEach(ctx, choresByDue(), cache.Primary(group))
		if err != nil {
			return err
		}
		left, err := w.cache.Count(ctx, cache.PrimaryPrefix(chorePrefix+group+"/"))
		if err == nil && (deleted != int64(rows) || left != 1) {
			w.violation("the deletion of %d rows returns %d, and leaves %d instead of the one that does not match", rows, deleted, left)
		}
		w.saw("rows deleted")
		return err
	})
}
