package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// listTimeout bounds the search for the end of a log, which takes one request for every 1,000 segments.
const listTimeout = 15 * time.Minute

// errMoved means that the standby has passed the target of a promotion while that was planned.
var errMoved = errors.New("the standby has moved on")

// Promote makes a standby the primary, and returns once it accepts writes. If to is not 0, replay stops there.
func (s *Site) Promote(ctx context.Context, force bool, to base.Version) error {
	if to != 0 && !force {
		return fmt.Errorf("%w: a target discards the later changes, so it requires --force or PromoteOptions.Force", base.ErrInvalid)
	}
	err := errMoved
	for errors.Is(err, errMoved) {
		err = s.beginPromotion(ctx, force, to)
	}
	if err != nil {
		return err
	}
	v, err := s.await(ctx, func(v *view) bool { return v.Phase != promoting && v.Phase != opening && v.Phase != resuming })
	switch {
	case err != nil:
		return unfinished("promotion", err)
	case s.Role() == base.SiteSuperseded:
		return errSuperseded()
	case v.Phase != primary:
		return fmt.Errorf("%w: the promotion was given up: %s", base.ErrInvalid, cmp.Or(v.Refusal, "the site was demoted meanwhile"))
	}
	return nil
}

// beginPromotion checks a request, and stores it.
func (s *Site) beginPromotion(ctx context.Context, force bool, to base.Version) error {
	v, err := s.await(ctx, func(v *view) bool { return force || !v.ending() })
	switch {
	case err != nil:
		return err
	case !v.replays() && to != 0 && to != v.Position:
		return fmt.Errorf("%w: only a standby can be promoted to a target", base.ErrInvalid)
	case v.Phase == demoting:
		return s.abandonDemotion(ctx, v)
	case !v.replays() || v.Phase == promoting && !force:
		return nil
	}
	claim, offline, err := s.plan(ctx, v, force, to)
	if err != nil {
		return err
	}
	return s.update(ctx, func(st *state) error {
		if st.job() != v.job() || st.Lineage != v.Lineage {
			return errMoved
		}
		if st.Lineage == claim.Lineage && st.Position != v.Position && max(st.Position, st.Changed) > claim.Version {
			if to != 0 || st.Changed > st.Position {
				return errMoved
			}
			claim.Version = st.Position
		}
		if st.Phase == promoting {
			st.withdraw("")
		}
		st.enter(promoting)
		st.Claim = claim
		st.Forced = force
		st.Offline = offline
		st.Refusal = ""
		return nil
	})
}

// abandonDemotion resumes the lineage, unless the standby was promoted by force meanwhile. Like a startup, it proceeds if the
// store does not respond.
func (s *Site) abandonDemotion(ctx context.Context, v *view) error {
	var rival archiver.Marker
	if s.cfg.Archive.Store != nil {
		rival, _ = within(ctx, s, storeTimeout, s.findSuccessor)
	}
	return s.update(ctx, func(st *state) error {
		switch {
		case st.job() != v.job():
			return errMoved
		case rival.Next != 0:
			st.enter(superseded)
			st.Lost = rival.Version
		default:
			st.enter(resuming)
		}
		return nil
	})
}

// plan finds the point at which the new lineage starts. A forced promotion is offline if the store cannot be read.
func (s *Site) plan(ctx context.Context, v *view, force bool, to base.Version) (claim archiver.Marker, offline bool, _ error) {
	if has := max(v.Position, v.Changed); to != 0 && to < has {
		return claim, false, fmt.Errorf("%w: the standby is already at %s, after the target; restore the archive instead", base.ErrInvalid, archiver.Point(has))
	}
	claim = archiver.Marker{Kind: archiver.MarkSuccessor, Lineage: v.Lineage, Version: v.Position, Next: 1 + rand.Uint32N(math.MaxUint32)}
	claim.At = max(s.now(), v.Claim.At+1)
	at, err := s.reachable(ctx, v, force, cmp.Or(to, noLimit))
	if err != nil {
		if force && ctx.Err() == nil && v.Changed <= v.Position && (to == 0 || to == v.Position) {
			s.cfg.Logger.Warn("promoting without the archive", "error", err)
			return claim, true, nil
		}
		return claim, false, err
	}
	rival, contested := at.Winner()
	switch {
	case contested && !force:
		return claim, false, fmt.Errorf("%w: %s", base.ErrInvalid, describeRival(rival))
	case at.End == 0 && !force:
		return claim, false, fmt.Errorf("%w: the primary has not been demoted; demote it first or, if it is lost, use --force or PromoteOptions.Force", base.ErrInvalid)
	}
	end := at.End
	if v.Ended && at.lineage == v.Lineage {
		end = v.Position
	} else if end == 0 {
		end, err = within(ctx, s, listTimeout, func(ctx context.Context) (base.Version, error) {
			return archiver.NewTail(at.store, at.lineage, nil).End(ctx, v.Position)
		})
	}
	if err == nil && to > max(end, v.Position) {
		err = fmt.Errorf("%w: the target is after the end of the archive, %s", base.ErrInvalid, archiver.Point(end))
	}
	claim.Lineage = at.lineage
	claim.Version = cmp.Or(to, end)
	claim.At = max(claim.At, rival.At+1)
	return claim, false, err
}

// reachable returns the newest lineage that the standby can replay. A forced promotion gives up on a store early, but only if
// that does not respond at all.
func (s *Site) reachable(ctx context.Context, v *view, force bool, upTo base.Version) (link, error) {
	l := s.newLineages()
	first, err := s.findLink(ctx, storeTimeout, func(ctx context.Context) (link, error) { return l.read(ctx, &v.state, v.Lineage) })
	if err != nil || len(first.Claims) == 0 {
		return first, err
	}
	last, err := s.findLink(ctx, failureTime, func(ctx context.Context) (link, error) { return l.last(ctx, &v.state, upTo) })
	if err != nil && force && ctx.Err() == nil {
		return first, nil
	}
	return last, err
}

// findLink is within, but repeats a call that fails. A forced promotion discards for good what it cannot read.
func (s *Site) findLink(ctx context.Context, timeout time.Duration, find func(context.Context) (link, error)) (link, error) {
	const attempts = 6
	return within(ctx, s, timeout, func(ctx context.Context) (link, error) {
		for attempt := 1; ; attempt++ {
			found, err := find(ctx)
			if err == nil || attempt == attempts || !pause(ctx, pollInterval, nil) {
				return found, err
			}
		}
	})
}

func describeRival(m archiver.Marker) string {
	return fmt.Sprintf("another site was promoted at %s, with lineage %s", m.At.Time().Format(time.RFC3339), archiver.LineageName(m.Next))
}

// promote is the step of the phase promoting.
func (f *follower) promote(ctx context.Context, v *view) (time.Duration, error) {
	if v.Lineage == v.Claim.Lineage && (v.Ended || v.Position >= v.Claim.Version) {
		return 0, f.claim(ctx, v)
	}
	more, err := f.advance(ctx, v, v.Claim.Version)
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
		return 0, f.update(ctx, func(st *state) error {
			if st.job() == v.job() {
				st.withdraw(fmt.Sprintf("%v; to promote without the later changes, use --force --to %d", err, st.Position))
			}
			return nil
		})
	}
	if more {
		return 0, err
	}
	return tick / 4, err
}

// claim writes the successor marker, and proceeds unless it then finds a rival's. Of two sites, at least one sees the other.
func (f *follower) claim(ctx context.Context, v *view) error {
	var at link
	var err error
	if !v.Offline {
		timeout := failureTime
		if v.Forced {
			timeout = storeTimeout
		}
		at, err = within(ctx, f.Site, timeout, func(ctx context.Context) (link, error) { return f.newFollower().announce(ctx, v) })
	}
	if err != nil && !v.Forced || ctx.Err() != nil {
		return err
	}
	rival, contested := at.Winner()
	return f.update(ctx, func(st *state) error {
		switch {
		case st.job() != v.job():
		case contested && (!st.Forced || rival.After(st.Claim)):
			st.withdraw(describeRival(rival))
		default:
			if st.Offline || err != nil || contested {
				st.send(st.Claim)
			}
			*st = state{Phase: opening, Lineage: st.Claim.Next, Position: st.Claim.Version, Own: true, Claim: st.Claim, Unsent: st.Unsent}
		}
		return nil
	})
}

// announce takes over the last roles and tokens, writes the claim, and lists the others.
func (f *follower) announce(ctx context.Context, v *view) (link, error) {
	if _, err := f.syncPolicy(ctx, v, ""); err != nil && !v.Forced {
		return link{}, err
	}
	store, err := f.lineages.storeOf(ctx, &v.state, v.Lineage)
	if err == nil {
		err = archiver.PutMarker(ctx, store, v.Claim)
	}
	if err != nil {
		return link{}, err
	}
	return f.lineages.read(ctx, &v.state, v.Lineage)
}

// liftFences is the step of the phases opening and resuming.
func (s *Site) liftFences(ctx context.Context, v *view) (_ time.Duration, err error) {
	if v.Phase == resuming {
		err = s.cfg.Host.ResumeShards(ctx, v.record)
	} else {
		err = s.cfg.Host.OpenShards(ctx, v.record, v.Lineage, v.Position, s.cfg.Archive.Store != nil)
	}
	if err != nil {
		return 0, err
	}
	current, err := s.read(ctx) // which has the new lineage
	if err != nil || current.record.Sequence != v.record.Sequence {
		return 0, err
	}
	next := current.state
	next.enter(primary)
	next.Local = nil
	_, err = s.replace(ctx, current, next)
	return 0, err
}
