package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
)

// regroupWait says why shards keep their groups although they should have others.
type regroupWait struct {
	reason string
	since  time.Time
}

// setWaits records why shards are not regrouped now; "" if they need not be, or are.
func (c *Cluster) setWaits(reason string) {
	r := c.reconciler
	if reason == "" {
		r.waits.Store(nil)
		return
	}
	next := &regroupWait{reason: reason, since: time.Now()}
	if now := r.waits.Load(); now != nil {
		next.since = now.since
	}
	r.waits.Store(next)
}

// regroupingFailed counts an attempt to regroup that has failed: the time to the next one doubles.
func (c *Cluster) regroupingFailed(cause error) {
	r := c.reconciler
	r.givenUp = min(r.givenUp+1, maxDoublings)
	if r.inPieces && r.givenUp >= maxFailedPieces {
		r.wholeSince = time.Now()
	}
	c.setWaits(cause.Error())
}

// RegroupWaits returns why shards keep their groups although they should have others, and for how long that has been
// so; "" if they have the right ones, or this node does not lead the catalog.
func (c *Cluster) RegroupWaits() (reason string, since time.Duration) {
	if w := c.reconciler.waits.Load(); w != nil {
		return w.reason, time.Since(w.since)
	}
	return "", 0
}

// maxRefusals is the number of attempts to start as many groups as an operator wants, maxFailedPieces those to divide groups that have to
// be copied: on a busy disk the copy of a whole group may take longer than all of them, and the raft log grows meanwhile.
const maxRefusals, maxFailedPieces = 2, 5

// refuseGroups forgets the number of groups that an operator wants once the nodes have failed to start so many, though
// all answer: they would go on trying, and have no time for anything else. The catalog refuses what no node can run; this
// is for nodes that are slower.
func (c *Cluster) refuseGroups(ctx context.Context, o *placement.Observation, m catalog.Regrouping) error {
	if c.reconciler.givenUp < maxRefusals || m.Wanted != len(m.Targets) || o.Started(m) {
		return nil
	}
	if slices.ContainsFunc(placement.Holders(o.State), o.Down) {
		return nil
	}
	c.setWaits(fmt.Sprintf("the nodes did not start %d groups within %v; use fewer groups or add nodes", m.Wanted, prepareTimeout))
	return c.forgetGroups(ctx, m.Wanted)
}

// forgetGroups leaves the number of groups to the cluster, unless an operator has asked for another number meanwhile.
func (c *Cluster) forgetGroups(ctx context.Context, wanted int) error {
	_, err := c.edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if s.Regrouping().Wanted != wanted {
			return nil, nil
		}
		return s.WantGroups(0)
	})
	return err
}

// stillRegrouping is the error of a Regroup that has ended before the shards have their groups.
func stillRegrouping(waits string, err error) error {
	if waits != "" {
		return fmt.Errorf("regrouping is still pending and is blocked: %s: %w", waits, err)
	}
	return fmt.Errorf("the shards are still being regrouped: %w", err)
}
