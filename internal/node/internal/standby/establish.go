package standby

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// errUndecided is the result of the startup check on a node that has joined a new site, until the nodes that bootstrapped the
// site have stored its role.
var errUndecided = fmt.Errorf("%w: the nodes that bootstrapped this site have yet to check its archives", base.ErrUnavailable)

// roleUndecided reports whether a site is a primary only by default: it was never promoted, and no check has confirmed it as the
// primary of its pair.
func (st *state) roleUndecided() bool {
	return st.Phase == primary && !st.Established && st.Claim.Next == 0
}

// decideFirstRole decides whether a site that is a primary only by default may serve, and stores the result. A restored site
// becomes a newcomer, which must find its role first. So does a site with neither an archived log nor data, unless both archives
// show no other lineage. Of two sites that start at the same time, at least one sees the other's claim.
func (s *Site) decideFirstRole(ctx context.Context) error {
	v, err := s.readEarly(ctx)
	if err != nil || !v.roleUndecided() {
		return err
	}
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	survey, unread := s.survey(ctx, storeTimeout)
	inUse := survey.Lineage(lineage).Store != nil
	if !inUse && v.Origin != nil {
		return s.replaceUndecided(ctx, *v.Origin)
	}
	alone := !inUse && !s.joined && unread == nil && s.claimIfAlone(ctx, survey, lineage)
	if alone {
		return s.establish(ctx)
	}
	if !inUse {
		if inUse, err = s.hasKeys(ctx); err != nil {
			return err
		}
	}
	switch {
	case inUse:
		_ = s.establish(ctx) // the leader retries this
		return nil
	case s.joined:
		return errUndecided
	}
	return s.replaceUndecided(ctx, emptyState(lineage))
}

// claimIfAlone reports whether this site has the only open lineage. If the survey shows no other, it publishes the site's first
// claim, and surveys the archives again to detect a site that started at the same time.
func (s *Site) claimIfAlone(ctx context.Context, survey *archiver.Survey, lineage uint32) bool {
	if len(survey.Open(lineage)) > 0 {
		return false
	}
	_ = s.publishClaim(ctx, storeTimeout) // watchPair retries this
	survey, unread := s.survey(ctx, storeTimeout)
	return unread == nil && len(survey.Open(lineage)) == 0
}

func (s *Site) hasKeys(ctx context.Context) (bool, error) {
	for _, err := range s.cfg.Host.Scan(ctx, base.All(), base.ReadOptions{KeysOnly: true, Limit: 1}) {
		return err == nil, err
	}
	return false, nil
}

// establish records that the site is the primary of its pair, so that no node checks that again.
func (s *Site) establish(ctx context.Context) error {
	return s.update(ctx, func(st *state) error {
		if st.roleUndecided() {
			st.Established = true
			st.Origin = nil
		}
		return nil
	})
}

// replaceUndecided stores a new state, unless another node has decided the site's role in the meantime.
func (s *Site) replaceUndecided(ctx context.Context, next state) error {
	return s.update(ctx, func(st *state) error {
		if st.roleUndecided() {
			*st = next
		}
		return nil
	})
}

// establishOnceArchived runs on the leader of a primary, and calls establish once the site has archived something. That covers a
// site whose check was made by an earlier version, and discards the state.Origin of a restored site.
func (s *Site) establishOnceArchived(ctx context.Context) {
	v := s.known.Load()
	matters := s.cfg.Paired() || v.Origin != nil
	if matters && v.roleUndecided() && s.cfg.Archiver().Position().Archived != 0 {
		_ = s.establish(ctx) // retried in the next round
	}
}

// readEarly reads the state of a site that may be new. Unlike read, it does not wait until this node knows that the cluster's
// format is finalized.
func (s *Site) readEarly(ctx context.Context) (*view, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.adopt(s.cfg.Host.ReadSite(ctx))
}
