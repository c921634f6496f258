package standby

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
)

// boundGrace is how long the option of a node may differ from the bound in force without an alert. It outlasts a failover.
const boundGrace = 30 * time.Second

// bound is the bound on loss of a primary, as its state has it. It needs base.Format050.
type bound struct {
	MaxLag    time.Duration `json:"max_lag_ns"` // the length of new leases
	Longest   time.Duration `json:"longest_ns"` // no lease that is still valid is longer; the archive has this value
	Published bool          `json:"published,omitempty"`
}

// renewalInterval returns how often a primary looks for a successor, which renews its lease.
func renewalInterval(maxLag time.Duration) time.Duration {
	if maxLag == 0 {
		return successorInterval
	}
	return min(successorInterval, maxLag/4)
}

// boundKeeper changes the stored bound to the one that all nodes have as their option. It takes one step at a time.
type boundKeeper struct {
	*Site
	seen  bound
	since time.Time // when the state was first seen with that
}

// adjust takes the next step toward the options of the nodes. While those differ, the stored bound stays.
func (k *boundKeeper) adjust(ctx context.Context) error {
	stored := k.known.Load().Bound
	if stored != k.seen {
		k.seen, k.since = stored, time.Now()
	}
	next := stored
	unpublished := stored.MaxLag > 0 && !stored.Published
	if stored.MaxLag != k.cfg.MaxLag || unpublished {
		next = k.agreeWithMembers(ctx, stored)
	} else if stored.Longest > stored.MaxLag && time.Since(k.since) > stored.Longest {
		next.Longest = stored.MaxLag
	}
	if next == stored {
		return nil
	}
	return k.update(ctx, func(st *state) error {
		if st.Phase == primary && st.Bound == stored {
			st.Bound = next
		}
		return nil
	})
}

// agreeWithMembers returns the next bound. A new one begins while the archive works, and is published once all nodes enforce it.
func (k *boundKeeper) agreeWithMembers(ctx context.Context, stored bound) bound {
	if !k.cfg.Host.UsesFormat(base.Format050) {
		return stored
	}
	wanted := k.cfg.MaxLag
	members, complete := k.cfg.Members(ctx)
	agreed := complete && !slices.ContainsFunc(members, func(m Settings) bool { return m.MaxLag != wanted })
	enforced := complete && !slices.ContainsFunc(members, func(m Settings) bool { return !m.Bounded })
	archiveWorks := k.lease.Load().remaining(time.Now()) > wanted/2
	switch {
	case agreed && wanted == 0:
		return bound{}
	case agreed && wanted != stored.MaxLag && (stored.MaxLag > 0 || archiveWorks):
		return bound{MaxLag: wanted, Longest: max(stored.Longest, wanted), Published: stored.Published}
	case enforced && stored.MaxLag > 0 && !stored.Published:
		stored.Published = run(ctx, k.Site, failureTime, k.publishFirst) == nil
	}
	return stored
}

// publishFirst writes the bound into the archive before the state says that it is published.
func (k *boundKeeper) publishFirst(ctx context.Context) error {
	v := k.known.Load()
	lineage, err := k.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	_, err = k.publishBound(ctx, lineage, v, *cmp.Or(k.listedBound.Load(), new(archiver.LagBound)), v.Bound.Longest)
	return err
}

// publishBound replaces the listed bound, unless that has the wait already. It reports whether it has written.
func (s *Site) publishBound(ctx context.Context, lineage uint32, v *view, listed archiver.LagBound, wait time.Duration) (bool, error) {
	if listed.Wait == wait {
		return false, nil
	}
	return true, s.cfg.Pair.PutBound(ctx, lineage, archiver.LagBound{Sequence: max(v.record.Sequence, listed.Sequence+1), Wait: wait})
}

// renewLease follows a listing of the site's own lineage that has shown no claim. A claim that is written later finds the bound
// that the listing has. It returns true if the archive lacked the bound, so that another listing must come first.
func (s *Site) renewLease(ctx context.Context, lineage uint32, began time.Time, listed archiver.LagBound) (again bool, _ error) {
	unused := s.knownMaxLag() == 0 && listed.Wait == 0
	if unused || !s.cfg.Host.UsesFormat(base.Format050) {
		return false, nil
	}
	s.listedBound.Store(&listed)
	v, err := s.read(ctx) // after the lease has begun, so that it is no longer than Longest
	if err != nil || v.Phase != primary {
		return false, err
	}
	if v.Bound.Published || v.Bound.MaxLag == 0 {
		if written, err := s.publishBound(ctx, lineage, v, listed, v.Bound.Longest); written {
			return err == nil, err
		}
	}
	length := cmp.Or(v.Bound.MaxLag, s.cfg.MaxLag)
	ctx, cancel := context.WithDeadline(ctx, began.Add(length))
	defer cancel()
	if err := s.cfg.Archiver().CatchUp(ctx); err != nil {
		return false, err
	}
	s.grant(&writeLease{began: began, length: length})
	return false, nil
}

// ended is a lineage that a claim has ended, with the store that has its log.
type ended struct {
	lineage uint32
	store   base.ObjectStore
}

// awaitLeases follows a claim. It waits until the primary of each ended lineage has written its end, or has no lease any more. It
// returns the longest bound that they have published, and whether all have ended.
func (f *follower) awaitLeases(ctx context.Context, v *view, first link, others []ended) (longest time.Duration, allEnded bool, err error) {
	read := func(ctx context.Context, e ended) (link, error) {
		return within(ctx, f.Site, failureTime, func(ctx context.Context) (link, error) {
			return f.newLineages().readIn(ctx, &v.state, e.store, e.lineage)
		})
	}
	open := []link{first}
	for _, e := range others {
		at, failure := read(ctx, e)
		open, err = append(open, at), cmp.Or(err, failure)
	}
	open = slices.DeleteFunc(open, func(at link) bool { return at.End != 0 })
	for _, at := range open {
		longest = max(longest, at.Bound.Wait)
	}
	if longest > 0 {
		f.cfg.Logger.Info("waiting for the old primary's bound on loss", "bound", longest)
	}
	waiting, cancel := context.WithTimeout(ctx, longest+longest/100) // its clock may run slower
	defer cancel()
	for len(open) > 0 && backoff.Sleep(waiting, pollInterval) {
		open = slices.DeleteFunc(open, func(at link) bool {
			if at.store == nil {
				return false
			}
			now, _ := read(waiting, ended{at.lineage, at.store}) // otherwise the time runs out
			return now.End != 0
		})
	}
	return longest, len(open) == 0, err
}

// describeFence returns StandbyStatus.Fence.
func describeFence(longest time.Duration, allEnded bool) string {
	switch {
	case allEnded:
		return "the old primary has stopped, and uploaded all its writes"
	case longest > 0:
		return fmt.Sprintf("the old primary's bound of %v has passed, so it acknowledges no more writes, unless the bound was suspended there", longest)
	}
	return "no bound on loss was found for the old primary, so it may accept writes until it sees this promotion"
}

// boundAlerts returns why the bound is about to stop the writes, and why it does not hold. Either may be empty.
func (s *Site) boundAlerts(v *view) (near, void string) {
	if s.Role() != base.SitePrimary {
		s.boundDiffers.Store(nil)
		return "", ""
	}
	remaining, maxLag := s.lease.Load().remaining(time.Now()), s.knownMaxLag()
	switch {
	case s.suspended.Load():
		return "", "the bound on loss is suspended, so nobody may force the standby"
	case !s.bounded.Load() || s.graceLeft() > 0:
	case remaining <= 0:
		near = fmt.Sprintf("this node refuses writes, because it could not confirm the archive within the bound of %v", maxLag)
	case remaining < maxLag/2:
		near = fmt.Sprintf("this node could not confirm the archive for half of the bound of %v, at which it stops writes", maxLag)
	}
	inForce := v.Bound.MaxLag == s.cfg.MaxLag && (v.Bound.Published || s.cfg.MaxLag == 0)
	if inForce {
		s.boundDiffers.Store(nil)
		return near, ""
	}
	s.boundDiffers.CompareAndSwap(nil, new(time.Now()))
	if since := s.boundDiffers.Load(); since != nil && time.Since(*since) > boundGrace {
		void = fmt.Sprintf("this node has the bound on loss %v, but the site has %v; a change needs a finalized upgrade, "+
			"a working archive, and all nodes running with the same --archive-max-lag", s.cfg.MaxLag, v.Bound.inForce())
	}
	return near, void
}

// inForce returns what a forced promotion waits for.
func (b bound) inForce() time.Duration {
	if !b.Published {
		return 0
	}
	return b.Longest
}
