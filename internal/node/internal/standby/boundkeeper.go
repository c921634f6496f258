package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// boundKeeper moves the stored bound on loss, one step at a time, toward the Options.MaxLag on which all nodes agree.
type boundKeeper struct {
	*Site
	seen  bound     // the stored bound at the last call of adjust
	since time.Time // when the stored bound was first seen with that value
}

// runWithoutArchive calls adjust on a node without an archive, where watchForSuccessor does not run. It returns once there is no
// bound, because a new bound would need the agreement of this node.
func (k *boundKeeper) runWithoutArchive(ctx context.Context) {
	for k.known.Load().Bound != (bound{}) {
		_ = k.adjust(ctx) // retried in the next round
		if !backoff.Sleep(ctx, retryDelay) {
			return
		}
	}
}

// adjust takes the next step toward the options of the nodes. While the nodes disagree, the stored bound does not change.
func (k *boundKeeper) adjust(ctx context.Context) error {
	stored := k.known.Load().Bound
	if stored != k.seen {
		k.seen, k.since = stored, time.Now()
	}
	next := stored
	unpublished := stored.MaxLag > 0 && !stored.Published
	cannotWithdraw := stored.withdrawing() && k.cfg.Archive.Store == nil
	lowered := stored.MaxLag > 0 && stored.Longest > stored.MaxLag
	if stored.MaxLag != k.cfg.MaxLag || unpublished || cannotWithdraw {
		next = k.agreeWithMembers(ctx, stored)
	} else if lowered && time.Since(k.since) > stored.Longest {
		next.Longest = stored.MaxLag
	}
	if next == stored {
		return nil
	}
	err := k.update(ctx, func(st *state) error {
		if st.Phase == primary && st.Bound == stored {
			st.Bound = next
		}
		return nil
	})
	if err == nil && next == (bound{}) {
		k.cfg.Logger.Warn("this site has given up its archive, which may still show the bound on loss; do not promote a standby from that archive")
	}
	return err
}

// agreeWithMembers returns the next value of the stored bound. A new bound takes effect only while the archive works, and is
// published once all nodes enforce it. A bound that is being withdrawn, and that the archive may still show, takes effect again
// immediately.
func (k *boundKeeper) agreeWithMembers(ctx context.Context, stored bound) bound {
	if !k.cfg.Host.UsesFormat(base.Format050) {
		return stored
	}
	wanted := k.cfg.MaxLag
	members, complete := k.cfg.Members(ctx)
	if !complete {
		return stored
	}
	agreed := !slices.ContainsFunc(members, func(m Settings) bool { return m.MaxLag != wanted })
	enforced := !slices.ContainsFunc(members, func(m Settings) bool { return !m.Bounded })
	givenUp := !slices.ContainsFunc(members, func(m Settings) bool { return m.HasStores })
	archiveWorks := k.lease.remaining() > wanted/2
	mayBegin := stored.Longest > 0 || archiveWorks
	unpublished := stored.MaxLag > 0 && !stored.Published
	switch {
	case agreed && givenUp:
		return bound{}
	case agreed && wanted == 0:
		return bound{Longest: stored.Longest}
	case agreed && wanted != stored.MaxLag && mayBegin:
		return bound{MaxLag: wanted, Longest: max(stored.Longest, wanted), Published: stored.Published}
	case enforced && unpublished && k.cfg.Archive.Store != nil:
		stored.Published = callStore(ctx, k.Site, failureTimeout, k.publishFirst) == nil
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

// publishBound writes a bound of length wait to the archive, unless the listed bound already has that length. It reports whether
// it tried to write.
func (s *Site) publishBound(ctx context.Context, lineage uint32, v *view, listed archiver.LagBound, wait time.Duration) (bool, error) {
	if listed.Wait == wait {
		return false, nil
	}
	return true, s.putBound(ctx, lineage, v, listed, wait)
}

// putBound writes a bound to the archive, with a sequence number above those of the listed bound and of all earlier states.
func (s *Site) putBound(ctx context.Context, lineage uint32, v *view, listed archiver.LagBound, wait time.Duration) error {
	return s.cfg.Pair.PutBound(ctx, lineage, archiver.LagBound{Sequence: max(v.record.Sequence, listed.Sequence+1), Wait: wait})
}

// renewal renews the write lease after a listing of the site's own markers has shown no claim by another site. A site that writes
// a claim later is certain to find the bound that this listing showed.
type renewal struct {
	*Site
	lineage uint32
	began   time.Time         // when the listing began
	before  *view             // the state that was known when the listing began
	listed  archiver.LagBound // the bound that the listing showed
}

// renewLease brings the bound in the archive in line with the stored bound, and grants a write lease. It returns true if the
// caller must list the markers again before a lease can be granted.
func (r *renewal) renewLease(ctx context.Context) (again bool, _ error) {
	unused := r.knownMaxLag() == 0 && r.listed.Wait == 0 && !r.before.Bound.withdrawing()
	if unused || !r.cfg.Host.UsesFormat(base.Format050) {
		return false, nil
	}
	r.listedBound.Store(&r.listed)
	v, err := r.read(ctx) // read after the lease has begun, so that the lease is no longer than Longest
	if err != nil || v.Phase != primary {
		return false, err
	}
	length := cmp.Or(v.Bound.MaxLag, r.cfg.MaxLag)
	switch {
	case v.Bound.MaxLag == 0:
		again, err = r.withdraw(ctx, v)
	case v.Bound.Published:
		again, err = r.publishBound(ctx, r.lineage, v, r.listed, v.Bound.Longest)
	case r.listed.Wait > 0: // the archive still shows an earlier bound
		length = min(length, r.listed.Wait)
	}
	if again || err != nil || length == 0 {
		return err == nil && again, err
	}
	ctx, cancel := context.WithDeadline(ctx, r.began.Add(length))
	defer cancel()
	if err := r.catchUp(ctx); err != nil {
		return false, err
	}
	r.lease.grant(&writeLease{began: r.began, length: length})
	return false, nil
}

// catchUp waits until all earlier commits are in the archive. On a node that has just become the archiving node, it waits for the
// archiver to start, until the next listing is due.
func (r *renewal) catchUp(ctx context.Context) error {
	for {
		err := r.cfg.Archiver().CatchUp(ctx)
		starting := errors.Is(err, archiver.ErrNotArchiving) && time.Since(r.began) < renewalInterval(r.knownMaxLag())
		if !starting || !backoff.Sleep(ctx, tick) {
			return err
		}
	}
}

// withdraw removes a bound that the site does not enforce from the archive. The state stays "withdrawing" until a listing shows
// the withdrawal. An empty listing is not enough, because an unmounted network share looks empty too. It returns true if the
// caller must list the markers again.
func (r *renewal) withdraw(ctx context.Context, v *view) (again bool, err error) {
	shown := r.listed.Wait > 0
	switch {
	case !shown && !v.Bound.withdrawing():
		return false, nil
	case v.record.Sequence != r.before.record.Sequence: // the listing may be older than the state
		return true, nil
	case !shown && r.listed.Sequence >= v.record.Sequence:
		_, err = r.storeBound(ctx, v, bound{})
		return false, err
	case !v.Bound.withdrawing():
		if v, err = r.storeBound(ctx, v, bound{Longest: r.listed.Wait}); err != nil {
			return false, err
		}
	}
	return shown, r.putBound(ctx, r.lineage, v, r.listed, 0)
}

// storeBound stores a state with a new bound. It fails if v is not the current state.
func (r *renewal) storeBound(ctx context.Context, v *view, b bound) (*view, error) {
	next := v.state
	next.Bound = b
	return r.replace(ctx, v, next)
}
