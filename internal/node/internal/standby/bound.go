package standby

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// boundGrace is how long a node's Options.MaxLag may differ from the bound in force before an alert fires. It is longer than a
// failover within the cluster takes.
const boundGrace = 30 * time.Second

// bound is the bound on loss of a primary, as stored in its state. Nodes acknowledge writes only while they hold a writeLease,
// and a forced promotion waits until all such leases have expired. See "The bound on loss" in DESIGN.md. It needs base.Format050.
type bound struct {
	MaxLag    time.Duration `json:"max_lag_ns"`          // the length of new leases
	Longest   time.Duration `json:"longest_ns"`          // upper bound on the length of all valid leases; the value published in the archive
	Published bool          `json:"published,omitempty"` // Longest has been written to the archive
}

// withdrawing reports whether the site has stopped enforcing a bound that its archive may still show.
func (b bound) withdrawing() bool { return b.MaxLag == 0 && b.Longest > 0 }

// matches reports whether the bound is fully in force with the value of a node's Options.MaxLag. It then cannot change while that
// node runs.
func (b bound) matches(option time.Duration) bool {
	return b == bound{MaxLag: option, Longest: option, Published: option > 0}
}

// renewalInterval returns how often a primary checks its archive for a successor. Each successful check renews its write lease.
func renewalInterval(maxLag time.Duration) time.Duration {
	if maxLag == 0 {
		return successorInterval
	}
	return min(successorInterval, maxLag/4)
}

// endedLineage is a lineage that a promotion has claimed, with the archive that holds its log.
type endedLineage struct {
	lineage uint32
	store   base.ObjectStore
}

// awaitLeases runs after a forced promotion has written its claim. It waits until the primary of each claimed lineage has either
// written its end marker or must have lost its write lease. It returns the longest bound that those without an end marker have
// published, and whether all have written an end marker.
func (f *follower) awaitLeases(ctx context.Context, v *view, first listing, others []endedLineage) (longest time.Duration, allEnded bool, err error) {
	read := func(ctx context.Context, e endedLineage) (listing, error) {
		return queryStore(ctx, f.Site, failureTimeout, func(ctx context.Context) (listing, error) {
			return f.newLineages().readIn(ctx, &v.state, e.store, e.lineage)
		})
	}
	open := []listing{first}
	for _, e := range others {
		at, failure := read(ctx, e)
		open, err = append(open, at), cmp.Or(err, failure)
	}
	open = slices.DeleteFunc(open, func(at listing) bool { return at.End != 0 })
	for _, at := range open {
		longest = max(longest, at.Bound.Wait)
	}
	wait := longest + longest/100 // add 1%, because the old primary's clock may run slower
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if longest > 0 {
		f.cfg.Logger.Info("waiting for the old primary's bound on loss", "bound", longest)
		f.announceWait(waiting, v, fenceWait{Bound: longest, Until: base.VersionAt(f.cfg.Host.Wall().Add(wait))})
	}
	for len(open) > 0 && backoff.Sleep(waiting, pollInterval) {
		open = slices.DeleteFunc(open, func(at listing) bool {
			if at.store == nil {
				return false
			}
			now, _ := read(waiting, endedLineage{at.lineage, at.store}) // after an error, keep waiting until the time runs out
			return now.End != 0
		})
	}
	return longest, len(open) == 0, err
}

// fenceWait describes a forced promotion's wait for the old primary's bound on loss to pass. Only the status uses it.
type fenceWait struct {
	Bound time.Duration `json:"bound_ns"`
	Until base.Version  `json:"until"`
}

// announceWait records a wait in the site's state, so that every node can report it.
func (f *follower) announceWait(ctx context.Context, v *view, wait fenceWait) {
	_ = f.update(ctx, func(st *state) error { // the promotion does not depend on this update
		if st.job() == v.job() {
			st.Wait = wait
		}
		return nil
	})
}

// describe returns StandbyStatus.Fence during the wait, and "" afterward.
func (w fenceWait) describe(now time.Time) string {
	if w.Until == 0 || !now.Before(w.Until.Time()) {
		return ""
	}
	left := max(w.Until.Time().Sub(now).Round(time.Second), time.Second)
	return fmt.Sprintf("waiting up to %v more, because the old primary may acknowledge writes until its bound of %v has passed", left, w.Bound)
}

// describeFence returns the text for StandbyStatus.Fence, which tells the operator whether the old primary can still acknowledge
// writes.
func describeFence(longest time.Duration, allEnded bool) string {
	switch {
	case allEnded:
		return "the old primary has stopped, and uploaded all its writes"
	case longest > 0:
		return fmt.Sprintf("the old primary's bound of %v has passed, so it acknowledges no more writes, unless the bound was suspended or removed there", longest)
	}
	return "no bound on loss was found for the old primary, so it may accept writes until it sees this promotion"
}

// boundAlerts returns the messages of two alerts: why the bound stops writes or soon will, and why the bound is not being
// enforced. Either may be empty.
func (s *Site) boundAlerts(v *view) (near, unenforced string) {
	if s.Role() != base.SitePrimary || s.cfg.NoReplicas { // the members raise these alerts
		s.lease.mismatchSince.Store(nil)
		return "", ""
	}
	remaining, maxLag := s.lease.remaining(), s.knownMaxLag()
	switch {
	case v.Bound.withdrawing():
		return "", s.describeWithdrawal(v.Bound)
	case s.lease.suspended.Load():
		return "", "the bound on loss is suspended, so nobody may force the standby"
	case !s.lease.bounded.Load() || s.lease.graceLeft() > 0:
	case remaining <= 0:
		near = "this node refuses writes, because " + s.whyStopped()
	case remaining < maxLag/2:
		near = fmt.Sprintf("this node could not confirm the archive for half of the bound of %v, at which it stops writes", maxLag)
	}
	inForce := v.Bound.MaxLag == s.cfg.MaxLag && (v.Bound.Published || s.cfg.MaxLag == 0)
	if inForce {
		s.lease.mismatchSince.Store(nil)
		return near, ""
	}
	s.lease.mismatchSince.CompareAndSwap(nil, new(time.Now()))
	if since := s.lease.mismatchSince.Load(); since != nil && time.Since(*since) > boundGrace {
		unenforced = fmt.Sprintf("this node has the bound on loss %v, but the site has %v; a change needs a finalized upgrade, "+
			"a working archive, and all nodes running with the same --archive-max-lag", s.cfg.MaxLag, v.Bound.inForce())
	}
	return near, unenforced
}

// describeWithdrawal explains why a removed bound counts as suspended, and how to end that state.
func (s *Site) describeWithdrawal(b bound) string {
	end := "the site has withdrawn it there, or all nodes have --archive-max-lag again"
	if s.cfg.Archive.Store == nil {
		end = "all nodes run with --archive again, or without both --archive and --standby-source"
	}
	return fmt.Sprintf("the bound on loss of %v was removed, but the archive may still show it, so nobody may force the standby until %s", b.Longest, end)
}

// inForce returns the published bound, which is how long a forced promotion would wait, or 0 if none is published.
func (b bound) inForce() time.Duration {
	if !b.Published {
		return 0
	}
	return b.Longest
}
