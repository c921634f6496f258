package changes

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// maxParallelLanes is how many groups a watch queries at a time. That covers all groups of a default cluster, and avoids a burst in a
// cluster with hundreds.
const maxParallelLanes = 16

// lane is the part of a watch that is on one raft group.
type lane struct {
	shards  []base.ShardID
	sub     *subscription
	buf     []storage.Change // read, and not yet reported
	reached base.Position    // the position up to which changes have been read
	page    int              // the number of changes in the latest answer
	// itemShards is how many shards one query for existing items covers: all at first, fewer once the values prove large.
	itemShards int
}

// needsAfter returns the version after which the lane needs all changes. That can be later than its own position: a watch of a quiet
// range sleeps for seconds, in which busy ranges may displace the whole history, but its hub knows that it has missed nothing.
func (l *lane) needsAfter() base.Version { return max(l.reached.Before(), l.sub.unreadAfter()) }

// askLanes sends the query that queryOf returns for each lane, after filling in the shards. The answer is nil for a lane without a
// query. The groups are asked concurrently, so that their round trips do not add up.
func (w *watch) askLanes(queryOf func(*lane) *query) ([]*answer, error) {
	queries := make([]*query, len(w.lanes))
	for i, l := range w.lanes {
		if queries[i] = queryOf(l); queries[i] != nil {
			queries[i].shards = l.shards
		}
	}
	return w.askAll(queries)
}

// askAll sends the queries that are not nil concurrently, and returns the answers in the same order.
func (w *watch) askAll(queries []*query) ([]*answer, error) {
	answers := make([]*answer, len(queries))
	var asked []int
	for i, q := range queries {
		if q != nil {
			asked = append(asked, i)
		}
	}
	ask := func(ctx context.Context, i int) (err error) {
		answers[i], err = w.s.ask(ctx, queries[i])
		return err
	}
	switch len(asked) {
	case 0:
		return answers, nil
	case 1: // the usual case, which needs no goroutine
		return answers, ask(w.ctx, asked[0])
	}
	all, ctx := errgroup.WithContext(w.ctx)
	all.SetLimit(maxParallelLanes)
	for _, i := range asked {
		all.Go(func() error { return ask(ctx, i) })
	}
	return answers, all.Wait()
}

// fill reads the next changes of every lane that has reported at least half of its latest page. If it waited until a lane was empty,
// the lanes would wait for their round trips one after the other. A lane holds less than two pages.
func (w *watch) fill(goal base.Position) error {
	answers, err := w.askLanes(func(l *lane) *query { return w.nextQuery(l, goal) })
	if err != nil {
		return err
	}
	for i, l := range w.lanes {
		a := answers[i]
		if a == nil {
			continue
		}
		if a.reached.Compare(l.reached) > 0 {
			w.served = time.Now()
		}
		if l.page = len(a.changes); len(l.buf) > 0 {
			a.changes = slices.Concat(l.buf, a.changes)
		}
		if l.buf, l.reached = a.changes, a.reached; l.reached == goal {
			l.sub.read(goal.Version)
		}
	}
	return nil
}

// nextQuery returns the query for the next changes of a lane, or nil. A lane that is known to have no changes moves on to the goal.
func (w *watch) nextQuery(l *lane, goal base.Position) *query {
	if len(l.buf) > l.page/2 || l.reached.Compare(goal) >= 0 {
		return nil
	}
	first, may := l.sub.mayHave(l.reached.Before(), goal.Version)
	if !may || w.at.Scanning && w.at.Scanned.IsZero() {
		l.reached = goal
		l.sub.read(goal.Version)
		return nil
	}
	if first > l.reached.Version+1 { // skip ahead, or each of many watches would read through the changes of all others
		l.reached = base.Position{Version: first - 1}
	}
	q := &query{kind: askChanges, rng: w.Range, after: l.reached, to: goal.Version, keysOnly: w.KeysOnly, previous: w.Previous}
	if w.at.Scanning { // later keys will be reported as existing items
		q.rng = w.Range.Through(w.at.Scanned, false)
	}
	return q
}
