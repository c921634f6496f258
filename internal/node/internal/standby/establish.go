package standby

import (
	"context"
	"fmt"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// errUndecided is the result of the check on a node that has joined a new site, until its founders have stored the role.
var errUndecided = fmt.Errorf("%w: the nodes that bootstrapped this site have yet to check its archives", base.ErrUnavailable)

// unplaced reports whether a primary has never been confirmed as that of its pair.
func (st *state) unplaced() bool { return st.Phase == primary && !st.Established && st.Claim.Next == 0 }

// place decides whether an unplaced primary may serve, and stores the result. A restored one becomes a newcomer. So does one with
// neither a log nor keys, unless both stores show no other lineage. Of two that start at once, at least one sees the other's claim.
func (s *Site) place(ctx context.Context) error {
	v, err := s.readEarly(ctx)
	if err != nil || !v.unplaced() {
		return err
	}
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	survey, unread := s.survey(ctx, storeTimeout)
	inUse := survey.Lineage(lineage).Store != nil
	if !inUse && v.Origin != nil {
		return s.replaceUnplaced(ctx, *v.Origin)
	}
	alone := !inUse && !s.joined && unread == nil && s.staysAlone(ctx, survey, lineage)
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
		_ = s.establish(ctx) // the leader repeats it
		return nil
	case s.joined:
		return errUndecided
	}
	return s.replaceUnplaced(ctx, emptyState(lineage))
}

// staysAlone publishes the first claim if a survey shows no other lineage, and then looks again.
func (s *Site) staysAlone(ctx context.Context, survey *archiver.Survey, lineage uint32) bool {
	if len(survey.Open(lineage)) > 0 {
		return false
	}
	_ = s.publishClaim(ctx, storeTimeout) // the primary repeats it
	survey, unread := s.survey(ctx, storeTimeout)
	return unread == nil && len(survey.Open(lineage)) == 0
}

func (s *Site) hasKeys(ctx context.Context) (bool, error) {
	for _, err := range s.cfg.Host.Scan(ctx, base.All(), base.ReadOptions{KeysOnly: true, Limit: 1}) {
		return err == nil, err
	}
	return false, nil
}

// establish stores that the site is the primary of its pair, so that no node checks that again.
func (s *Site) establish(ctx context.Context) error {
	return s.update(ctx, func(st *state) error {
		if st.unplaced() {
			st.Established = true
			st.Origin = nil
		}
		return nil
	})
}

func (s *Site) replaceUnplaced(ctx context.Context, next state) error {
	return s.update(ctx, func(st *state) error {
		if st.unplaced() {
			*st = next
		}
		return nil
	})
}

// establishOnceArchived runs on the leader of a primary. It covers a site that an earlier version has checked, and ends the origin
// of a restored one.
func (s *Site) establishOnceArchived(ctx context.Context) {
	v := s.known.Load()
	matters := s.cfg.Paired() || v.Origin != nil
	if matters && v.unplaced() && s.cfg.Archiver().Position().Archived != 0 {
		_ = s.establish(ctx) // the next round repeats it
	}
}

// readEarly reads the state of a site that may be new. Unlike read, it does not wait for this node to hear that the cluster is
// finalized.
func (s *Site) readEarly(ctx context.Context) (*view, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.adopt(s.cfg.Host.ReadSite(ctx))
}
