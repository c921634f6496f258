package standby

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// pingTime is how long a running primary may take to respond to a ping. A ping is an object in its archive, to which it responds
// by extending its log. That takes two requests to the archive.
const pingTime = successorInterval + 2*storeTimeout + 2*time.Second

// newcomer describes the data of a new or restored site that has never had a role in its pair. Such a site surveys both archives
// before it gets a role. The value is empty for all other sites.
type newcomer string

const (
	emptySite    newcomer = "empty"    // no data
	restoredSite newcomer = "restored" // the data from some point of state.Lineage
	upToDateSite newcomer = "current"  // everything that the log of state.Lineage had, so replay can continue from it
)

// decideNewcomerRole is the stepFunc of a newcomer. The newcomer becomes the primary only if it replaces the last primary of its own
// site, and that primary has stopped. Otherwise it becomes a standby if its data allows that, and refuses to serve if not.
func (s *Site) decideNewcomerRole(ctx context.Context, v *view) (time.Duration, error) {
	if v.Newcomer != upToDateSite { // a new lineage can start only on fenced shards
		if _, err := s.cfg.Host.FenceShards(ctx, v.record); err != nil {
			return 0, err
		}
	}
	claim, holders, survey, unread := s.planTakeover(ctx, v)
	var other *archiver.SurveyedLineage
	logMissing := false
	for _, l := range holders {
		ours := l.Own && l.End == 0 || l.Store == nil && l.ID == v.Lineage
		logMissing = logMissing || l.Store == nil
		inUse := !ours || v.Newcomer == emptySite || v.Lineage == 0
		if !inUse && unread == nil {
			inUse, unread = s.isRunning(ctx, l)
		}
		if inUse && other == nil {
			other = l
		}
	}
	next := v.state
	switch {
	case other == nil && unread != nil:
		return 0, fmt.Errorf("this site is new or restored, and cannot tell whether the other is the primary; "+
			"make both archives readable or, if there is no other primary, run cachectl standby promote --force: %w", unread)
	case other == nil:
		next.takeOver(claim)
		if v.Newcomer != emptySite { // also covers a site that an earlier version restored without confinement
			next.Confined = s.confine(ctx, survey, claim, logMissing)
		}
	case v.Newcomer == upToDateSite:
		s.cfg.Logger.Warn("the pair has another lineage in use, so this restored site is a standby", "lineage", archiver.LineageName(other.ID))
		next.followPair()
	default:
		next.stayOutOfPair(other.ID)
	}
	_, err := s.replace(ctx, v, next)
	return 0, err
}

// forceTakeover promotes a newcomer or a superseded site with the data that it has, unless another primary is running.
func (s *Site) forceTakeover(ctx context.Context, v *view) error {
	if v.Newcomer == "" && !v.Ended {
		return fmt.Errorf("%w: this site has yet to upload its last writes; check its archive, and try again", base.ErrUnavailable)
	}
	claim, holders, _, err := s.planTakeover(ctx, v)
	if err != nil && v.Phase == superseded {
		return fmt.Errorf("cannot tell whether the other site is still the primary; make both archives readable: %w", err)
	}
	for _, l := range holders {
		running, err := s.isRunning(ctx, l)
		if err != nil {
			return err
		}
		if running {
			return fmt.Errorf("%w: the primary of lineage %s is running; demote or stop it first, or rebuild this site as a standby, "+
				"with empty data directories", base.ErrInvalid, archiver.LineageName(l.ID))
		}
	}
	return s.update(ctx, func(st *state) error {
		if st.job() != v.job() {
			return errStateChanged
		}
		st.takeOver(claim)
		st.Confined = nil
		return nil
	})
}

// planTakeover returns a claim that continues from the site's own data, and the open (unclaimed) lineages that the claim would
// end. After an error, that list may be incomplete. Any promotion that begins later wins over the claim.
func (s *Site) planTakeover(ctx context.Context, v *view) (claim archiver.Marker, holders []*archiver.SurveyedLineage, _ *archiver.Survey, _ error) {
	claim = s.newClaim(v)
	if v.Newcomer != "" {
		claim.Kind = archiver.MarkReplaced
	}
	timeout := storeTimeout
	if v.Error != "" { // an earlier attempt has already reported the error, so wait longer this time
		timeout = slowTimeout
	}
	survey, unread := s.survey(ctx, timeout)
	if v.Newcomer == emptySite || v.Lineage == 0 {
		return claim, survey.Open(v.Lineage), survey, unread
	}
	for _, l := range survey.Family(v.Lineage) {
		claim.At = max(claim.At, l.Origin().At+1)
	}
	holders, err := s.rivals(ctx, survey, claim)
	if origin := survey.Lineage(v.Lineage); len(origin.Claims) == 0 && v.Newcomer != "" {
		holders = append(holders, origin)
	}
	if unread != nil {
		holders = slices.DeleteFunc(holders, func(l *archiver.SurveyedLineage) bool { return l.Store == nil })
	}
	return claim, holders, survey, cmp.Or(unread, err)
}

// newClaim returns a claim that starts a new, random lineage at the site's current position.
func (s *Site) newClaim(v *view) archiver.Marker {
	return archiver.Marker{
		Kind: archiver.MarkSuccessor, Lineage: v.Lineage, Version: v.Position,
		Next: 1 + rand.Uint32N(math.MaxUint32), At: max(s.now(), v.Claim.At+1),
	}
}

// isRunning reports whether the primary of a lineage still extends its log. A primary of version 0.3.0 ignores pings, and extends
// its log only once a minute.
func (s *Site) isRunning(ctx context.Context, l *archiver.SurveyedLineage) (bool, error) {
	if l.Store == nil || l.End != 0 {
		return l.Store == nil && s.since(l.Origin().At) < successorGrace, nil
	}
	silence := idleSilence + s.cfg.Archive.Interval
	return queryStore(ctx, s, failureTimeout, func(ctx context.Context) (running bool, _ error) {
		head, err := archiver.NewTail(l.Store, l.ID, nil).End(ctx, s.ago(silence))
		wait := silence - s.since(head)
		if err == nil && wait > 0 && s.cfg.Host.UsesFormat(base.Format040) {
			err = archiver.Ping(ctx, l.Store, l.ID, s.now())
			wait = min(wait, pingTime)
		}
		for began := time.Now(); err == nil && !running && time.Since(began) < wait; {
			backoff.Sleep(ctx, pollInterval)
			running, err = l.WrittenAfter(ctx, head)
		}
		return running, err
	})
}

// AwaitRole waits until a site that has just started has its role, or has failed to determine one for now.
func (s *Site) AwaitRole(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, idleSilence+failureTimeout)
	defer cancel()
	select {
	case <-s.checked:
	case <-ctx.Done():
	}
	if s.known.Load().Newcomer == "" && !s.known.Load().Takeover {
		return
	}
	_, _ = s.await(ctx, func(v *view) bool { // the status reports any error
		return v.Error != "" || v.Phase == superseded || v.Newcomer == "" && !v.Takeover
	})
}
