package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// listTimeout bounds the search for the end of a log, which takes one request for every 1,000 segments.
const listTimeout = 15 * time.Minute

// errStateChanged means that the site's state changed while a promotion was being planned, so that the plan must be made again.
var errStateChanged = errors.New("the state of the site has changed in the meantime")

// Promotion holds the options of a promotion. See cache.PromoteOptions.
type Promotion struct {
	Force bool
	Drill bool
	To    base.Version // if not 0, the target version at which replay stops
}

// Promote makes a standby the primary, or starts a drill on it. It returns once the site accepts writes.
func (s *Site) Promote(ctx context.Context, p Promotion) error {
	p.Force = p.Force || p.Drill
	if p.To != 0 && !p.Force {
		return fmt.Errorf("%w: a target discards the later changes, so it requires --force or PromoteOptions.Force", base.ErrInvalid)
	}
	if p.Drill && !s.cfg.Host.UsesFormat(base.Format040) {
		return base.NotFinalized("a drill")
	}
	err := errStateChanged
	for errors.Is(err, errStateChanged) {
		err = s.beginPromotion(ctx, p)
	}
	if err != nil {
		return err
	}
	v, err := s.await(ctx, func(v *view) bool { return v.Phase != promoting && v.Phase != opening && v.Phase != resuming })
	switch {
	case err != nil:
		return unfinished("promotion", err)
	case v.Phase == drilling && p.Drill:
		return nil
	case s.Role() == base.SiteSuperseded || v.Phase == drilling:
		return errRetired(&v.state)
	case v.Phase != primary:
		return fmt.Errorf("%w: the promotion was given up: %s", base.ErrInvalid, cmp.Or(v.Refusal, "the site was demoted meanwhile"))
	}
	return nil
}

// beginPromotion validates a request for a promotion, and records it in the site's state.
func (s *Site) beginPromotion(ctx context.Context, p Promotion) error {
	v, err := s.await(ctx, func(v *view) bool { return p.Force || !v.endMarkerPending() || v.Phase == superseded })
	if err != nil {
		return err
	}
	retired := v.Phase == superseded || v.Phase == following && v.Newcomer != ""
	switch {
	case p.Drill && !v.Drill && (retired || v.Phase != following):
		return fmt.Errorf("%w: only a standby can start a drill", base.ErrInvalid)
	case (retired || !v.replays()) && p.To != 0 && p.To != v.Position:
		return fmt.Errorf("%w: only a standby can be promoted to a target", base.ErrInvalid)
	case retired && p.Force:
		return s.forceTakeover(ctx, v)
	case retired:
		return errRetired(&v.state)
	case v.Phase == demoting:
		return s.abandonDemotion(ctx, v)
	case v.Phase == primary && p.Force && v.Confined != nil:
		return s.joinPair(ctx)
	case !v.replays() || v.Takeover:
		return nil
	case v.Phase == promoting && !v.needsNewPlan(p):
		return nil
	}
	claim, offline, err := s.plan(ctx, v, p)
	if err != nil {
		return err
	}
	joins := !p.Drill && (p.Force || !s.hasOwnLog(ctx, v, claim.Lineage))
	return s.update(ctx, func(st *state) error {
		if st.job() != v.job() || st.Lineage != v.Lineage {
			return errStateChanged
		}
		if st.Lineage == claim.Lineage && st.Position != v.Position && max(st.Position, st.Changed) > claim.Version {
			if p.To != 0 || st.Changed > st.Position {
				return errStateChanged
			}
			claim.Version = st.Position
		}
		st.promote(claim, p, offline)
		if joins {
			st.Confined = nil
		}
		return nil
	})
}

// needsNewPlan reports whether a request replaces the promotion that is under way. A request that merely repeats that promotion
// only waits for it, so that the wait for the old primary's bound on loss does not start again.
func (st *state) needsNewPlan(p Promotion) bool {
	repeats := st.Forced && st.Drill == p.Drill && st.Targeted == (p.To != 0) && (p.To == 0 || p.To == st.Claim.Version)
	waits := st.Error == "" && st.Lineage == st.Claim.Lineage && st.Position >= st.Claim.Version
	return p.Force && !(repeats && waits)
}

// hasOwnLog reports whether a restored site that is confined to its own archive has the log of a lineage there. It can then
// succeed that lineage and stay confined, as when it undoes its own demotion.
func (s *Site) hasOwnLog(ctx context.Context, v *view, lineage uint32) bool {
	if v.Confined == nil || s.cfg.Archive.Store == nil {
		return false
	}
	if v.Own && v.Lineage == lineage {
		return true
	}
	has, _ := queryStore(ctx, s, storeTimeout, func(ctx context.Context) (bool, error) { // on error, assume the log is in the other archive
		return archiver.HasLog(ctx, s.cfg.Archive.Store, lineage)
	})
	return has
}

// abandonDemotion cancels an unfinished demotion and resumes the lineage, unless the standby was promoted by force in the
// meantime. Like the startup check, it proceeds if the archive does not respond.
func (s *Site) abandonDemotion(ctx context.Context, v *view) error {
	var rival archiver.Marker
	if s.cfg.Archive.Store != nil {
		rival, _ = s.findSuccessor(ctx, s.readAllClaims)
	}
	return s.update(ctx, func(st *state) error {
		switch {
		case st.job() != v.job():
			return errStateChanged
		case rival.Next != 0:
			st.yieldTo(rival)
		default:
			st.resume()
		}
		return nil
	})
}

// plan returns the claim for a promotion, whose version is the point at which the new lineage starts. offline is true if a forced
// promotion must proceed without the archive, because that cannot be read. Unless the promotion has a target, it discards no
// write that the standby knows of.
func (s *Site) plan(ctx context.Context, v *view, p Promotion) (claim archiver.Marker, offline bool, _ error) {
	if has := max(v.Position, v.Changed); p.To != 0 && p.To < has {
		return claim, false, fmt.Errorf("%w: the standby is already at %s, after the target; restore the archive instead", base.ErrInvalid, archiver.FormatPoint(has))
	}
	claim = s.newClaim(v)
	acceptsLoss := p.To != 0 || p.Drill
	behind := !v.Ended && (s.delay(&v.state) > 0 || v.Backlog != "")
	at, err := s.reachable(ctx, v, p, behind && !acceptsLoss)
	if err != nil {
		canStop := v.Changed <= v.Position && (p.To == 0 || p.To == v.Position)
		switch {
		case !canStop || ctx.Err() != nil:
			return claim, false, err
		case !p.Force:
			return claim, false, fmt.Errorf("only a promotion with --force or PromoteOptions.Force can do without the primary's archive: %w", err)
		case behind && !acceptsLoss:
			return claim, false, fmt.Errorf("the standby is behind, and cannot read the rest of the archive; try again, or %s: %w", toDiscard(v.Position), err)
		}
		s.cfg.Logger.Warn("promoting without the archive", "error", err)
		return claim, !errors.Is(err, errNoLog), nil
	}
	rival, contested := at.Winner()
	switch {
	case contested && !p.Force:
		return claim, false, fmt.Errorf("%w: %s; use that site or, if it is lost, use --force or PromoteOptions.Force", base.ErrInvalid, describeRival(rival))
	case at.End == 0 && !p.Force:
		return claim, false, fmt.Errorf("%w: the primary has not been demoted; demote it first or, if it is lost, use --force or PromoteOptions.Force", base.ErrInvalid)
	}
	end, err := s.endOf(ctx, v, at)
	if err == nil && p.To > max(end, v.Position) {
		err = fmt.Errorf("%w: the target is after the end of the archive, %s", base.ErrInvalid, archiver.FormatPoint(end))
	}
	claim.Lineage = at.lineage
	claim.Version = cmp.Or(p.To, end)
	claim.At = max(claim.At, rival.At+1)
	if err != nil || acceptsLoss {
		return claim, false, err
	}
	survey, _ := s.survey(ctx, briefTimeout) // ignore errors: the site's own archive may have been lost with the other site
	if rivals := s.provenRivals(ctx, v, survey, claim); len(rivals) > 0 {
		rival.Next = rivals[0].ID
	}
	if rival.Next != 0 {
		return claim, false, fmt.Errorf("%w: the pair continues in lineage %s, which this standby cannot replay; rebuild the standby from it, or %s",
			base.ErrInvalid, archiver.LineageName(rival.Next), toDiscard(end))
	}
	return claim, false, nil
}

// toDiscard returns advice on the flags that accept the loss of all writes after a version.
func toDiscard(after base.Version) string {
	return fmt.Sprintf("use --force --to %d to discard the writes after %s", after, after.Time().Format(time.RFC3339))
}

// endOf returns the last version in the log of a lineage.
func (s *Site) endOf(ctx context.Context, v *view, at listing) (base.Version, error) {
	switch {
	case v.Ended && at.lineage == v.Lineage:
		return v.Position, nil
	case at.End != 0:
		return at.End, nil
	}
	return queryStore(ctx, s, listTimeout, func(ctx context.Context) (base.Version, error) {
		return archiver.NewTail(at.store, at.lineage, nil).End(ctx, v.Position)
	})
}

// reachable returns the newest lineage that the standby can replay. If patient is true, it waits for an unresponsive archive for
// failureTimeout instead of storeTimeout.
func (s *Site) reachable(ctx context.Context, v *view, p Promotion, waitLonger bool) (listing, error) {
	timeout := storeTimeout
	if waitLonger {
		timeout = failureTimeout
	}
	l := s.newLineages()
	first, err := s.findListing(ctx, timeout, func(ctx context.Context) (listing, error) { return l.read(ctx, &v.state, v.Lineage) })
	if err != nil || len(first.Claims) == 0 {
		return first, err
	}
	last, err := s.findListing(ctx, failureTimeout, func(ctx context.Context) (listing, error) { return l.last(ctx, &v.state, cmp.Or(p.To, noLimit)) })
	if err != nil && p.Force && ctx.Err() == nil {
		return first, nil
	}
	return last, err
}

// findListing calls find through queryStore, and retries it after a failure until most of the timeout has passed.
func (s *Site) findListing(ctx context.Context, timeout time.Duration, find func(context.Context) (listing, error)) (listing, error) {
	return queryStore(ctx, s, timeout, func(ctx context.Context) (listing, error) {
		for began := time.Now(); ; {
			found, err := find(ctx)
			if err == nil || time.Since(began) > timeout-briefTimeout || !backoff.Sleep(ctx, pollInterval) {
				return found, err
			}
		}
	})
}

func describeRival(m archiver.Marker) string {
	return fmt.Sprintf("another site was promoted at %s, with lineage %s", m.At.Time().Format(time.RFC3339), archiver.LineageName(m.Next))
}
