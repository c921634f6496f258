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

// regroupWait records why a needed regrouping is blocked, and since when.
type regroupWait struct {
	reason string
	since  time.Time
}

// setRegroupBlocked records why regrouping is blocked. reason is "" if no regrouping is needed, or if it is making progress.
func (c *Cluster) setRegroupBlocked(reason string) {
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
	r.failedAttempts = min(r.failedAttempts+1, maxDoublings)
	if r.inPieces && r.failedAttempts >= maxFailedPieces {
		r.wholeSince = time.Now()
	}
	c.setRegroupBlocked(cause.Error())
}

// RegroupWaits returns why a needed regrouping is blocked, and for how long it has been. The reason is "" if nothing is blocked,
// or if this node does not lead the catalog.
func (c *Cluster) RegroupWaits() (reason string, since time.Duration) {
	if w := c.reconciler.waits.Load(); w != nil {
		return w.reason, time.Since(w.since)
	}
	return "", 0
}

// maxRefusals is the number of failed attempts after which an operator's group count is discarded. maxFailedPieces is the number
// after which groups are transferred whole instead of being split first. It is higher because, on a busy disk, transferring
// a whole group may take longer than all those attempts, and the Raft log grows in the meantime.
const maxRefusals, maxFailedPieces = 2, 5

// discardGroupCount discards an operator's group count once the nodes have repeatedly failed to start that many groups, although all
// of them respond. Otherwise they would keep trying, and have no time for other work. The catalog already rejects counts that
// no node can run, so this only matters for unusually slow nodes.
func (c *Cluster) discardGroupCount(ctx context.Context, o *placement.Observation, m catalog.Regrouping) error {
	if c.reconciler.failedAttempts < maxRefusals || m.Wanted != len(m.Targets) || o.Started(m) {
		return nil
	}
	if slices.ContainsFunc(placement.Holders(o.State), o.Down) {
		return nil
	}
	c.setRegroupBlocked(fmt.Sprintf("the nodes did not start %d groups within %v; use fewer groups or add nodes", m.Wanted, prepareTimeout))
	return c.resetGroupCount(ctx, m.Wanted)
}

// resetGroupCount makes the group count automatic again, unless an operator has since asked for a count other than wanted.
func (c *Cluster) resetGroupCount(ctx context.Context, wanted int) error {
	_, err := c.edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if s.Regrouping().Wanted != wanted {
			return nil, nil
		}
		return s.WantGroups(0)
	})
	return err
}

// stillRegrouping returns the error of a Regroup call that ends before the regrouping is complete.
func stillRegrouping(waits string, err error) error {
	if waits != "" {
		return fmt.Errorf("regrouping is still pending and is blocked: %s: %w", waits, err)
	}
	return fmt.Errorf("the shards are still being regrouped: %w", err)
}
