package standby

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// failureTimeout is how long Demote and Promote wait while a step keeps failing, and the idle timeout of most archive operations. It
// is longer than a failover within the cluster takes.
const failureTimeout = 20 * time.Second

// rebuildAdvice is the advice for a site that is neither the primary nor a standby of its pair.
const rebuildAdvice = "rebuild it as a standby, with --standby (Standby.Bootstrap) and empty data directories. " +
	"If the other site cannot be the primary, cachectl standby promote --force promotes this one with only the data that it has"

// errRetired returns the error for an attempt to change the role of a site that is superseded or in a drill.
func errRetired(st *state) error {
	switch {
	case st.Drill:
		return fmt.Errorf("%w: this site has the test writes of a drill; to end it, rebuild the site with --standby (Standby.Bootstrap) and empty data directories", base.ErrInvalid)
	case st.Newcomer != "":
		return fmt.Errorf("%w: this site is not the primary, because %s; %s", base.ErrInvalid, cmp.Or(st.Refusal, "it is new or restored"), rebuildAdvice)
	}
	return fmt.Errorf("%w: another site was promoted in place of this one; %s", base.ErrInvalid, rebuildAdvice)
}

// Demote makes a primary a standby, and returns once its archive has all its writes and the end marker. checkArchive is called
// before anything changes.
func (s *Site) Demote(ctx context.Context, checkArchive func(context.Context) error) error {
	if !s.stateIsReadable() {
		return base.NotFinalized("a switchover")
	}
	v, err := s.await(ctx, func(v *view) bool { return v.Phase != opening && v.Phase != resuming })
	if err == nil && v.Phase == primary {
		err = s.checkDemotion(ctx, checkArchive)
	}
	if err != nil {
		return err
	}
	if err := s.update(ctx, (*state).demote); err != nil {
		return err
	}
	if v = s.known.Load(); v.Phase == demoting {
		_, _ = s.cfg.Host.FenceShards(ctx, v.record) // wakes the leader early; the leader fences the shards again
	}
	v, err = s.await(ctx, func(v *view) bool { return v.Phase != demoting && !v.endMarkerPending() })
	if err != nil {
		return unfinished("demotion", err)
	}
	if v.Phase != following {
		return fmt.Errorf("%w: the site was promoted meanwhile", base.ErrConflict)
	}
	return nil
}

// checkDemotion refuses a demotion that would stop the writes and then be unable to finish.
func (s *Site) checkDemotion(ctx context.Context, checkArchive func(context.Context) error) error {
	if s.cfg.Archive.Store == nil {
		return fmt.Errorf("%w: a demotion hands over through the archive; set --archive or Options.Archive", base.ErrInvalid)
	}
	err := callStore(ctx, s, failureTimeout, func(ctx context.Context) error {
		if err := checkArchive(ctx); err != nil {
			return err
		}
		return s.yieldToSuccessor(ctx, s.readAllClaims)
	})
	if err != nil {
		return fmt.Errorf("a demotion needs a working archive: %w", err)
	}
	return nil
}

// await waits for a site state for which done returns true. It fails if reading the state, or the current step, keeps failing for
// failureTimeout.
func (s *Site) await(ctx context.Context, done func(*view) bool) (*view, error) {
	for working := time.Now(); ; {
		changed := s.changed.Changed()
		v, err := s.read(ctx)
		switch {
		case err != nil:
		case done(v):
			return v, nil
		case v.Error != "":
			err = fmt.Errorf("%w: %s", base.ErrUnavailable, v.Error)
		default:
			working = time.Now()
		}
		if err != nil && (!base.Retryable(err) || time.Since(working) > failureTimeout) {
			return nil, err
		}
		if !backoff.SleepOrWake(ctx, tick/4, changed) {
			return nil, base.ContextEndedError(ctx)
		}
	}
}

// unfinished returns the error for a demotion or promotion that has begun, and continues in the background.
func unfinished(what string, cause error) error {
	return &base.Error{Outcome: base.OutcomeUnknown, Err: fmt.Errorf("the %s continues in the background; repeat the call to wait for it: %w", what, cause)}
}

// finishDemotion is the stepFunc of the phase demoting.
func (s *Site) finishDemotion(ctx context.Context, v *view) (time.Duration, error) {
	if s.cfg.Archiver() == nil {
		return 0, fmt.Errorf("%w: the cluster leader has no archive; give all nodes the same options", base.ErrInvalid)
	}
	next, err := s.endLog(ctx, v)
	if err != nil {
		return 0, err
	}
	if _, err := s.uploadPolicy(ctx, nil); err != nil {
		return 0, err
	}
	next.finishDemotion(s.cfg.Host.RequestLimits())
	_, err = s.replace(ctx, v, next)
	return 0, err
}

// endLineage is the stepFunc of the phase superseded. It uploads the site's last writes and an end marker, which shows that the
// archive has all transactions that the failover has lost.
func (s *Site) endLineage(ctx context.Context, v *view) (time.Duration, error) {
	if v.Newcomer != "" || v.Ended || s.cfg.Archiver() == nil {
		if _, err := s.cfg.Host.FenceShards(ctx, v.record); err != nil || !v.Ended || v.Newcomer != "" {
			return time.Hour, err
		}
		return s.followClaim(ctx, v)
	}
	next, err := s.endLog(ctx, v)
	if err == nil {
		_, err = s.replace(ctx, v, next)
	}
	return 0, err
}

// followClaim keeps the status of a superseded site up to date with the claim that superseded it. The claim's version advances if
// its promotion waits for a bound on loss, and the claim may turn out to come from a restore test. It checks less often as the
// claim ages.
func (s *Site) followClaim(ctx context.Context, v *view) (time.Duration, error) {
	survey, unread := s.survey(ctx, slowTimeout)
	claim, found := survey.Lineage(v.Lineage).Winner()
	if unread != nil || !found {
		return monitorInterval, nil
	}
	s.note(strayClaim, s.describeStrayClaims(survey, v.Lineage, "run cachectl standby promote --force here, which keeps all data, and then delete"))
	wait := min(max(s.since(claim.At)/4, successorInterval), time.Hour)
	if claim.Version == v.Lost {
		return wait, nil
	}
	next := v.state
	next.Lost = claim.Version
	_, err := s.replace(ctx, v, next)
	return wait, err
}

// endLog fences all shards so that they refuse writes, uploads their last changes, and returns a state with the end marker
// queued. The archived log reaches the version of the fence only after all prepared transactions have finished.
func (s *Site) endLog(ctx context.Context, v *view) (next state, _ error) {
	end, err := s.cfg.Host.FenceShards(ctx, v.record)
	if err != nil {
		return next, err
	}
	if err := s.cfg.Archiver().Flush(ctx, end); err != nil {
		return next, err
	}
	if err := s.cfg.Archiver().CheckKeyring(ctx); err != nil { // without the keyring, the end marker and the last changes are unreadable
		return next, err
	}
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return next, err
	}
	next = v.state
	next.endLineage(lineage, end)
	return next, nil
}
