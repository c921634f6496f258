package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/indexes"
)

// claimNoticeTime is how long a forced promotion waits after writing its claim, if the old primary has no bound on loss. An old
// primary that can read the archive sees the claim and stops within this time.
const claimNoticeTime = successorInterval + time.Second

// promote is the stepFunc of the phase promoting. It replays up to the version of the claim, and then writes the claim.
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

// claimResult is the result of writing a claim and checking for competing claims.
type claimResult struct {
	rival archiver.Marker // the competing claim to which the promotion must yield, or the zero Marker
	fence string          // the text for StandbyStatus.Fence
	end   base.Version    // the end of the old primary's log after the wait for its bound, or 0
}

// claim writes the promotion's claim, and moves on to the phase opening unless it then finds the claim of a rival site. Each site
// writes before it lists, so of two competing sites at least one sees the other.
func (f *follower) claim(ctx context.Context, v *view) error {
	var result claimResult
	var err error
	if !v.Offline && !v.Drill {
		result, err = f.competeForSuccession(ctx, v)
	}
	mustRetry := err != nil && (!v.Forced || errors.Is(err, errUnreadEnd))
	if mustRetry || ctx.Err() != nil {
		return err
	}
	return f.update(ctx, func(st *state) error {
		switch {
		case st.job() != v.job():
		case result.rival.Next != 0:
			st.withdraw(describeRival(result.rival))
		case result.end > st.Claim.Version:
			st.Claim.Version = result.end
			st.Fence = result.fence
		default:
			st.open(!st.Offline && err == nil, result.fence)
		}
		return nil
	})
}

// errUnreadEnd makes a promotion retry if it cannot read the old primary's log after waiting for its bound on loss. Continuing
// would discard the writes that were uploaded during the wait.
var errUnreadEnd = errors.New("cannot read the end of the old primary's log")

// claimResult writes the claim and checks for competing claims. A forced promotion then also ends all rival lineages, and waits for
// their primaries to stop.
func (f *follower) competeForSuccession(ctx context.Context, v *view) (claimResult, error) {
	timeout := failureTimeout
	if v.Forced {
		timeout = storeTimeout
	}
	at, err := queryStore(ctx, f.Site, timeout, func(ctx context.Context) (listing, error) { return f.newFollower().writeClaim(ctx, v) })
	if rival, _ := at.Winner(); err != nil || !v.Forced {
		return claimResult{rival: rival}, err
	}
	began := time.Now()
	winner, others, err := f.endRivalLineages(ctx, v.Claim, briefTimeout)
	for err != nil && time.Since(began) < briefTimeout && backoff.Sleep(ctx, pollInterval) { // a new rival may have no keyring yet
		winner, others, err = f.endRivalLineages(ctx, v.Claim, briefTimeout)
	}
	if winner.Next != v.Claim.Next {
		return claimResult{rival: winner}, nil
	}
	if v.Fence != "" { // the wait is over, and the claim was then moved to the end of the old log
		return claimResult{}, err
	}
	result, failure := f.awaitOldPrimaries(ctx, v, at, others)
	if rival, found := f.findLaterClaim(ctx, v, at.store); found {
		return claimResult{rival: rival}, nil
	}
	return result, cmp.Or(failure, err)
}

// findLaterClaim looks for the claim of another promotion that began during the wait. That promotion cannot stop this site with an
// authenticated marker until one of the two new lineages has a keyring, so this site has to check.
func (f *follower) findLaterClaim(ctx context.Context, v *view, store base.ObjectStore) (rival archiver.Marker, found bool) {
	latest, _ := queryStore(ctx, f.Site, briefTimeout, func(ctx context.Context) (listing, error) { // a forced promotion ignores errors here
		return f.newLineages().readIn(ctx, &v.state, store, v.Lineage)
	})
	rival, found = latest.Winner()
	return rival, found && rival.After(v.Claim)
}

// awaitOldPrimaries waits for the bounds on loss of the old primaries. If they have none, it gives them claimNoticeTime to see
// the claim.
func (f *follower) awaitOldPrimaries(ctx context.Context, v *view, at listing, others []endedLineage) (result claimResult, _ error) {
	longest, allEnded, unread := f.awaitLeases(ctx, v, at, others)
	if longest == 0 && !allEnded && !v.Takeover {
		backoff.Sleep(ctx, claimNoticeTime)
	}
	if unread == nil {
		result.fence = describeFence(longest, allEnded)
	}
	if at.Bound.Wait == 0 || v.Takeover || v.Targeted || v.Ended {
		return result, unread
	}
	latest, err := queryStore(ctx, f.Site, failureTimeout, func(ctx context.Context) (listing, error) {
		return f.newLineages().readIn(ctx, &v.state, at.store, v.Lineage)
	})
	if err == nil {
		result.end, err = f.endOf(ctx, v, latest)
	}
	if err != nil {
		return result, fmt.Errorf("%w: %w", errUnreadEnd, err)
	}
	return result, unread
}

// writeClaim adopts the old primary's last roles, tokens and request limits, writes the claim, and lists the other claims on the
// lineage.
func (f *follower) writeClaim(ctx context.Context, v *view) (listing, error) {
	if !v.Takeover {
		newest, err := f.lineages.last(ctx, &v.state, noLimit)
		if err == nil {
			_, err = f.syncPolicy(ctx, v, newest, "")
		}
		if err == nil {
			err = f.adoptRequestLimits(ctx, newest)
		}
		if err != nil && !v.Forced {
			return listing{}, err
		}
	}
	store, err := f.lineages.storeFor(ctx, &v.state, v.Lineage)
	if err != nil {
		return listing{}, err
	}
	if v.Takeover {
		_ = f.adoptRequestLimits(ctx, listing{lineage: v.Lineage, store: store}) // a takeover is forced, so it continues without the limits
	}
	if err := f.putMarker(ctx, store, v.Claim); err != nil {
		return listing{}, err
	}
	return f.lineages.readIn(ctx, &v.state, f.cfg.Pair.Destination(store), v.Lineage)
}

// endRivalLineages runs after the claim own was written. It ensures that only one open (unclaimed) lineage remains among those
// that claims connect to own. The latest promotion wins, and every other lineage gets a MarkReplaced. It returns the winning
// claim, and the lineages that it has ended.
func (s *Site) endRivalLineages(ctx context.Context, own archiver.Marker, timeout time.Duration) (winner archiver.Marker, losers []endedLineage, _ error) {
	survey, unread := s.survey(ctx, timeout)
	if !slices.Contains(survey.Lineage(own.Lineage).Claims, own) {
		return own, nil, unread
	}
	open, err := s.rivals(ctx, survey, own)
	if err != nil {
		return own, nil, err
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
	for _, loser := range slices.DeleteFunc(open, func(l *archiver.SurveyedLineage) bool { return l.ID == winner.Next }) {
		store := loser.Store
		switch {
		case store != nil:
		case unread != nil:
			return winner, losers, unread
		case loser.ID == own.Next:
			store = cmp.Or(s.cfg.Archive.Store, s.cfg.Source)
		default:
			store = s.cfg.SourceOr(s.cfg.Archive.Store)
		}
		kept := min(loser.Origin().Version, own.Version, winner.Version)
		m := archiver.Marker{Kind: archiver.MarkReplaced, Lineage: loser.ID, Version: kept, Next: winner.Next, At: winner.At}
		if err := callStore(ctx, s, failureTimeout, func(ctx context.Context) error { return s.putFinalMarker(ctx, store, m) }); err != nil {
			return winner, losers, err
		}
		losers = append(losers, endedLineage{loser.ID, store})
	}
	repeated, err := s.repeatReplacements(ctx, survey.Lineage(own.Next), own)
	return winner, append(losers, repeated...), err
}

// repeatReplacements rewrites the markers with which an earlier call of endRivalLineages ended rival lineages, and returns those
// lineages. A marker that was written before either lineage had a keyring is not authenticated. It closes the lineage in a
// survey, but the lineage's primary ignores it.
func (s *Site) repeatReplacements(ctx context.Context, next *archiver.SurveyedLineage, own archiver.Marker) (repeated []endedLineage, _ error) {
	for _, m := range next.From {
		if m.Lineage == own.Lineage {
			continue
		}
		store, err := queryStore(ctx, s, failureTimeout, func(ctx context.Context) (base.ObjectStore, error) {
			store, err := s.newLineages().storeFor(ctx, &state{}, m.Lineage)
			if err != nil {
				return nil, err
			}
			return store, s.putFinalMarker(ctx, store, m)
		})
		if err != nil {
			return repeated, err
		}
		repeated = append(repeated, endedLineage{m.Lineage, store})
	}
	return repeated, nil
}

// liftFences is the stepFunc of the phases opening and resuming. It makes the shards accept writes again.
func (s *Site) liftFences(ctx context.Context, v *view) (_ time.Duration, err error) {
	if v.Phase == resuming {
		err = s.cfg.Host.ResumeShards(ctx, v.record)
	} else {
		err = s.openShards(ctx, v)
	}
	if err != nil {
		return 0, err
	}
	latest, err := s.read(ctx) // read again to get the record with the new lineage
	if err != nil || latest.record.Sequence != v.record.Sequence {
		return 0, err
	}
	next := latest.state
	next.serve()
	_, err = s.replace(ctx, latest, next)
	return 0, err
}

// sendMarkers writes the markers that are queued in the state to their archives, newest first, until ctx is done.
func (s *Site) sendMarkers(ctx context.Context) {
	for ctx.Err() == nil {
		changed := s.changed.Changed()
		v := s.known.Load()
		wait := time.Hour
		for _, m := range slices.Backward(v.Unsent) {
			wait = retryDelay
			err := s.sendMarker(ctx, v, m)
			if err != nil && m.Kind == archiver.MarkEnd && v.endMarkerPending() {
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
	ctx, cancel := archiver.WithIdleTimeout(ctx, failureTimeout)
	defer cancel()
	store, err := s.newLineages().storeFor(ctx, &v.state, m.Lineage)
	if err == nil {
		err = s.putFinalMarker(ctx, store, m)
	}
	if err == nil && m.Kind == archiver.MarkReplaced { // the site may have been restored into a new archive
		err = s.cfg.Pair.ShareKeyring(ctx, m.Next)
	}
	var losers []endedLineage
	if err == nil && (m.Kind == archiver.MarkSuccessor || m.Kind == archiver.MarkReplaced) {
		_, losers, err = s.endRivalLineages(ctx, m, slowTimeout)
	}
	if err == nil && len(losers) > 0 {
		survey, _ := s.survey(ctx, briefTimeout)
		_ = s.cfg.Pair.PublishReplacements(ctx, survey.Lineage(m.Next)) // surveyPair retries this
	}
	if err != nil {
		return err
	}
	return s.update(ctx, func(st *state) error {
		st.Unsent = slices.DeleteFunc(slices.Clone(st.Unsent), func(other archiver.Marker) bool { return other == m })
		return nil
	})
}

// openShards makes the shards of a promoted standby accept writes, and installs the guards of the indexed tables that it has
// replayed.
func (s *Site) openShards(ctx context.Context, v *view) error {
	store := indexes.HostStore(s.cfg.Host)
	guards, err := indexes.Guards(ctx, store)
	if err != nil {
		return err
	}
	archived := s.cfg.Archive.Store != nil && !v.Drill
	if err := s.cfg.Host.OpenShards(ctx, v.record, v.Lineage, v.Position, archived, guards); err != nil {
		return err
	}
	return indexes.AfterPromotion(ctx, store)
}
