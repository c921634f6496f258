package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
)

// fenceTime is how long a forced promotion waits after its claim, so that a primary that can see it stops first.
const fenceTime = successorInterval + time.Second

// promote is the step of the phase promoting.
func (f *follower) promote(ctx context.Context, v *view) (time.Duration, error) {
	if v.Lineage == v.Claim.Lineage && (v.Ended || v.Position >= v.Claim.Version) {
		return 0, f.claim(ctx, v)
	}
	more, err := f.advance(ctx, v, v.Claim.Version)
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
		return 0, f.update(ctx, func(st *state) error {
			if st.job() == v.job() {
				st.withdraw(fmt.Sprintf("%v; or %s", err, toDiscard(st.Position)))
			}
			return nil
		})
	}
	if more {
		return 0, err
	}
	return tick / 4, err
}

// claim writes the claim, and proceeds unless it then finds a rival's. Of two sites, at least one sees the other.
func (f *follower) claim(ctx context.Context, v *view) error {
	var rival archiver.Marker
	var err error
	if !v.Offline && !v.Drill {
		rival, err = f.contest(ctx, v)
	}
	mustRetry := err != nil && !v.Forced
	if mustRetry || ctx.Err() != nil {
		return err
	}
	return f.update(ctx, func(st *state) error {
		switch {
		case st.job() != v.job():
		case rival.Next != 0:
			st.withdraw(describeRival(rival))
		default:
			if (st.Offline || err != nil) && !st.Drill && st.Claim.Lineage != 0 {
				st.send(st.Claim)
			}
			*st = state{
				Phase: opening, Lineage: st.Claim.Next, Position: forkOf(st.Claim), Own: true, Claim: st.Claim, Unsent: st.Unsent,
				Takeover: st.Takeover, Drill: st.Drill, Sealed: st.Sealed, Delay: st.Delay, Requests: st.Requests, Confined: st.Confined,
			}
		}
		return nil
	})
}

// contest writes the claim, and returns the one that the promotion must yield to, or the zero Marker.
func (f *follower) contest(ctx context.Context, v *view) (none archiver.Marker, _ error) {
	timeout := failureTime
	if v.Forced {
		timeout = storeTimeout
	}
	at, err := within(ctx, f.Site, timeout, func(ctx context.Context) (link, error) { return f.newFollower().announce(ctx, v) })
	if rival, _ := at.Winner(); err != nil || !v.Forced {
		return rival, err
	}
	began := time.Now()
	winner, ended, err := f.settle(ctx, v.Claim)
	for err != nil && time.Since(began) < briefTimeout && backoff.Sleep(ctx, pollInterval) { // a new rival may have no keyring yet
		winner, ended, err = f.settle(ctx, v.Claim)
	}
	if winner.Next != v.Claim.Next {
		return winner, nil
	}
	if mayRun := at.End == 0 || ended > 0; mayRun && !v.Takeover {
		backoff.Sleep(ctx, fenceTime)
	}
	return none, err
}

// announce takes over the last roles, tokens and request limits, writes the claim, and lists the others.
func (f *follower) announce(ctx context.Context, v *view) (link, error) {
	if !v.Takeover {
		newest, err := f.lineages.last(ctx, &v.state, noLimit)
		if err == nil {
			_, err = f.syncPolicy(ctx, v, newest, "")
		}
		if err == nil {
			err = f.adoptRequestLimits(ctx, newest)
		}
		if err != nil && !v.Forced {
			return link{}, err
		}
	}
	store, err := f.lineages.storeFor(ctx, &v.state, v.Lineage)
	if err != nil {
		return link{}, err
	}
	if err := f.putMarker(ctx, store, v.Claim); err != nil {
		return link{}, err
	}
	return f.lineages.readIn(ctx, &v.state, f.cfg.Pair.Destination(store), v.Lineage)
}

// settle leaves one open lineage in the family of a claim that has been written. The latest promotion wins, and the others get a
// MarkReplaced. It returns the winning claim, and how many lineages it has ended.
func (s *Site) settle(ctx context.Context, own archiver.Marker) (winner archiver.Marker, ended int, _ error) {
	survey, unread := s.survey(ctx, briefTimeout)
	if !slices.Contains(survey.Lineage(own.Lineage).Claims, own) {
		return own, 0, unread
	}
	open, err := s.rivals(ctx, survey, own)
	if err != nil {
		return own, 0, err
	}
	if l := survey.Lineage(own.Next); len(l.Claims) == 0 {
		open = append(open, l)
	}
	winner = own
	for _, l := range open {
		if l.Origin().After(winner) {
			winner = l.Origin()
		}
	}
	for _, loser := range slices.DeleteFunc(open, func(l *archiver.Surveyed) bool { return l.ID == winner.Next }) {
		store := loser.Store
		switch {
		case store != nil:
		case unread != nil:
			return winner, ended, unread
		case loser.ID == own.Next:
			store = cmp.Or(s.cfg.Archive.Store, s.cfg.Source)
		default:
			store = s.cfg.SourceOr(s.cfg.Archive.Store)
		}
		kept := min(loser.Origin().Version, own.Version, winner.Version)
		m := archiver.Marker{Kind: archiver.MarkReplaced, Lineage: loser.ID, Version: kept, Next: winner.Next, At: winner.At}
		if err := run(ctx, s, failureTime, func(ctx context.Context) error { return s.putFinalMarker(ctx, store, m) }); err != nil {
			return winner, ended, err
		}
		ended++
	}
	repeated, err := s.repeatReplacements(ctx, survey.Lineage(own.Next), own)
	return winner, ended + repeated, err
}

// repeatReplacements writes the markers again with which an earlier call of settle has ended rivals, and returns their number. One that
// was written before either lineage had a keyring closes its lineage in a survey, but does not stop its primary.
func (s *Site) repeatReplacements(ctx context.Context, next *archiver.Surveyed, own archiver.Marker) (repeated int, _ error) {
	for _, m := range next.From {
		if m == own {
			continue
		}
		err := run(ctx, s, failureTime, func(ctx context.Context) error {
			store, err := s.newLineages().storeFor(ctx, &state{}, m.Lineage)
			if err != nil {
				return err
			}
			return s.putFinalMarker(ctx, store, m)
		})
		if err != nil {
			return repeated, err
		}
		repeated++
	}
	return repeated, nil
}

// liftFences is the step of the phases opening and resuming.
func (s *Site) liftFences(ctx context.Context, v *view) (_ time.Duration, err error) {
	if v.Phase == resuming {
		err = s.cfg.Host.ResumeShards(ctx, v.record)
	} else {
		err = s.cfg.Host.OpenShards(ctx, v.record, v.Lineage, v.Position, s.cfg.Archive.Store != nil && !v.Drill)
	}
	if err != nil {
		return 0, err
	}
	latest, err := s.read(ctx) // which has the new lineage
	if err != nil || latest.record.Sequence != v.record.Sequence {
		return 0, err
	}
	next := latest.state
	next.enter(primary)
	if next.Drill {
		next.Phase = drilling
	}
	next.Local = nil
	next.Takeover = false
	_, err = s.replace(ctx, latest, next)
	return 0, err
}

// sendMarkers writes the markers that wait in the state, the newest first.
func (s *Site) sendMarkers(ctx context.Context) {
	for ctx.Err() == nil {
		changed := s.changed.Changed()
		v := s.known.Load()
		wait := time.Hour
		for _, m := range slices.Backward(v.Unsent) {
			wait = retryDelay
			err := s.sendMarker(ctx, v, m)
			if err != nil && m.Kind == archiver.MarkEnd && v.ending() {
				s.report(ctx, following, err, func(st *state) *string { return &st.Error })
			}
		}
		backoff.SleepOrWake(ctx, wait, changed)
	}
}

func (s *Site) sendMarker(ctx context.Context, v *view, m archiver.Marker) error {
	if v.Confined != nil && s.cfg.Archive.Store == nil {
		return errNoOwnArchive
	}
	ctx, cancel := context.WithTimeout(ctx, failureTime)
	defer cancel()
	store, err := s.newLineages().storeFor(ctx, &v.state, m.Lineage)
	if err == nil {
		err = s.putFinalMarker(ctx, store, m)
	}
	if err == nil && (m.Kind == archiver.MarkSuccessor || m.Kind == archiver.MarkReplaced) {
		_, _, err = s.settle(ctx, m)
	}
	if err != nil {
		return err
	}
	return s.update(ctx, func(st *state) error {
		st.Unsent = slices.DeleteFunc(slices.Clone(st.Unsent), func(other archiver.Marker) bool { return other == m })
		return nil
	})
}
