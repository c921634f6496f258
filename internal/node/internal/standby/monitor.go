package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// monitorInterval is how often a primary surveys the archives, and how often a standby sends a heartbeat.
	monitorInterval = time.Minute
	// heartbeatTimeout is how long a standby may go without sending a heartbeat before the primary raises an alert.
	heartbeatTimeout = 3 * monitorInterval
	// proofInterval is how often each node of a standby proves that it could take over, by testing its master key and its write
	// access to the archives. The interval is proofRetry after a failed proof, and minProofInterval when a diagnosis requests a
	// proof.
	proofInterval    = 10 * time.Minute
	proofRetry       = 10 * time.Second
	minProofInterval = 2 * time.Second
	// maxRenewalAge caps the age at which a bucket's lifecycle rule is assumed to delete markers, if the archive's retention is
	// longer. Markers are uploaded again at half that age.
	maxRenewalAge = 24 * time.Hour
)

// Settings are the options of one node that the site's leader compares across all nodes before it changes the stored state.
type Settings struct {
	Delay    time.Duration      `json:"delay_ns"`
	Requests base.RequestLimits `json:"requests"`
	MaxLag   time.Duration      `json:"max_lag_ns,omitempty"`
	Bounded  bool               `json:"bounded,omitempty"` // the node knows that the site has a bound, and enforces it
	// HasStores means that the node has an archive or a standby source. Version 0.5.0 does not send it.
	HasStores bool `json:"has_stores,omitempty"`
}

// StoredMaxLag returns the bound on loss that the site enforces unless the bound is suspended, or 0 if it has none.
func (s *Site) StoredMaxLag() time.Duration { return s.known.Load().Bound.MaxLag }

// finding is a kind of problem that only this node knows of, because it is not part of the stored state.
type finding int

const (
	strayLineage  finding = iota // another live lineage writes to an archive of the pair
	strayClaim                   // a restored site that archives elsewhere has claimed this pair
	forgedMarker                 // a marker was not written with the master key
	forgedCopy                   // the same, for the copy of a claim
	silentStandby                // no standby sends heartbeats
	unfitStandby                 // no standby is ready for a switchover
	failedProof                  // this node of a standby could not take over
	numFindings
)

// note sets a finding, or clears it if the message is empty.
func (s *Site) note(f finding, message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.findings[f] = message
}

// noteForged sets or clears a finding about a marker that was ignored because it is not authentic.
func (s *Site) noteForged(f finding, markers archiver.Markers) {
	var message string
	if markers.Forged != "" {
		message = fmt.Sprintf("the marker %s in the archive is ignored, because it was not written with the master key", markers.Forged)
	}
	s.note(f, message)
}

// watchPair runs on the leader of a primary that is paired or was promoted. It keeps a copy of the site's claim in both archives,
// and watches for other primaries and for the heartbeats of its standby.
func (s *Site) watchPair(ctx context.Context) {
	began := s.now()
	s.lastHeartbeat.Store(0)
	s.unclaimedAt.Store(new(time.Now()))
	s.watching.Store(uint64(began))
	defer func() {
		s.watching.CompareAndSwap(uint64(began), 0)
		for _, f := range []finding{strayLineage, strayClaim, silentStandby, unfitStandby} {
			s.note(f, "")
		}
	}()
	var surveyed, renewed time.Time
	for wait, failures := time.Duration(0), 0; backoff.Sleep(ctx, wait); {
		if s.checking.Load() {
			wait = tick
			continue
		}
		wait = monitorInterval
		if s.publishClaim(ctx, failureTimeout) == nil {
			failures = 0
		} else { // the first keyring may not exist yet; the archiver reports a failing archive
			wait = backoff.Delay(tick, successorInterval, failures)
			failures++
		}
		_ = s.yieldIfOvertaken(ctx) // retried in the next round
		if time.Since(surveyed) < monitorInterval {
			continue
		}
		surveyed = time.Now()
		renews := time.Since(renewed) >= min(s.cfg.Archive.Retention, maxRenewalAge)/2
		err := callStore(ctx, s, failureTimeout, func(ctx context.Context) error { return s.surveyPair(ctx, began, renews) }) // after an error, the findings stay
		if errors.Is(err, archiver.ErrNotArchiving) && s.since(began) < monitorInterval {
			surveyed, wait = time.Time{}, retryDelay
		}
		if err == nil && renews {
			renewed = surveyed
		}
		if s.cfg.Paired() {
			s.checkStandbys(ctx, began)
		}
		s.lowerSettings(ctx)
	}
}

// publishClaim copies the claim that started the current lineage into both archives.
func (s *Site) publishClaim(ctx context.Context, timeout time.Duration) error {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	claim := s.known.Load().Claim
	if claim.Next != lineage {
		claim = archiver.Marker{Kind: archiver.MarkSuccessor, Next: lineage}
	}
	return callStore(ctx, s, timeout, func(ctx context.Context) error { return s.cfg.Pair.Publish(ctx, claim) })
}

// surveyPair surveys both archives, and updates the findings and the count of lost transactions. since is the time, as a version,
// when this node became the primary's leader. If renewFences is set, it also uploads the markers again, so that no lifecycle rule
// deletes them.
func (s *Site) surveyPair(ctx context.Context, since base.Version, renewFences bool) (failures error) {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	survey := s.cfg.Pair.Survey(ctx, slowTimeout)
	if len(survey.Lineage(lineage).Claims) > 0 { // the lineage's own markers may have been deleted, so check the copies
		failures = s.checkClaimCopies(ctx, s.cfg.Archive.Store)
	}
	var stray string
	for _, l := range survey.Open(lineage) {
		if live, _ := l.WrittenAfter(ctx, max(since, s.ago(2*monitorInterval))); live && s.cfg.Paired() {
			stray = fmt.Sprintf("another cache writes lineage %s to an archive of this pair, so it may be a second primary", archiver.LineageName(l.ID))
		}
	}
	s.note(strayLineage, stray)
	if survey.Err == nil {
		s.note(strayClaim, s.describeStrayClaims(survey, lineage, "delete"))
	}
	failures = cmp.Or(failures, s.cfg.Pair.PublishReplacements(ctx, survey.Lineage(lineage)))
	if renewFences {
		failures = cmp.Or(failures, s.cfg.Pair.RenewFences(ctx, survey, lineage))
	}
	if survey.Err == nil && !s.cfg.Archiver().Reconcile(ctx, survey) {
		return archiver.ErrNotArchiving
	}
	return cmp.Or(failures, survey.Err)
}

// describeStrayClaims returns the message about claims by restored sites whose logs are in neither archive, or "" if there are
// none. remedy is the action that the message recommends.
func (s *Site) describeStrayClaims(survey *archiver.Survey, lineage uint32, remedy string) string {
	var objects []string
	for _, claim := range survey.StrayClaims(lineage, s.ago(successorGrace)) {
		original, duplicate := claim.Names()
		objects = append(objects, original, duplicate)
	}
	if len(objects) == 0 {
		return ""
	}
	return fmt.Sprintf("a restored site that archives elsewhere has claimed this pair. If that was a restore test with version 0.4.0, "+
		"stop it, %s these objects in the archive of --standby-source: %s", remedy, strings.Join(objects, ", "))
}

// CheckNow repeats this node's periodic checks, so that a diagnosis sees current results.
func (s *Site) CheckNow(ctx context.Context) {
	s.prove(ctx, true)
	if since := s.watching.Load(); since != 0 && s.cfg.Paired() {
		s.checkStandbys(ctx, base.Version(since))
	}
}

// maintainStandby does the work that a standby repeats every monitorInterval. newest is the last lineage that the standby can reach.
func (f *follower) maintainStandby(ctx context.Context, newest listing) error {
	f.lowerSettings(ctx)
	f.sendHeartbeat(ctx, newest)
	return f.adoptRequestLimits(ctx, newest)
}

// adoptRequestLimits copies the primary's limits on remembered request IDs into the standby's state.
func (f *follower) adoptRequestLimits(ctx context.Context, newest listing) error {
	limits, err := f.tailOf(newest.store, newest.lineage).RequestLimits(ctx)
	if err != nil || limits.Retention == 0 {
		return err
	}
	return f.update(ctx, func(st *state) error {
		if st.replays() {
			st.Requests = limits
		}
		return nil
	})
}

// checkReplaced returns an error if the followed lineage has gone silent, and a rival lineage has taken over without leaving a
// claim among its markers.
func (s *Site) checkReplaced(ctx context.Context, v *view, newest listing) error {
	if len(newest.Claims) > 0 || s.since(v.Position) < s.delay(&v.state)+idleSilence {
		return nil
	}
	claim := s.newClaim(v)
	claim.Lineage = newest.lineage
	survey, _ := s.survey(ctx, storeTimeout) // replay reports a failing archive
	rivals, _ := s.rivals(ctx, survey, claim)
	if i := slices.IndexFunc(rivals, func(l *archiver.SurveyedLineage) bool { return l.Store != nil }); i >= 0 {
		return errRebuild(rivals[i].ID)
	}
	return nil
}

// delay returns the replay delay in force: the longer of the stored delay and this node's option. So no single node can shorten it.
func (s *Site) delay(st *state) time.Duration { return max(st.Delay, s.cfg.Delay) }

// lowerSettings lowers the stored delay to the longest that any node has as its option, unless no node has one. On a primary, it
// also drops the request limits inherited from the former primary, once the options of all nodes are at least as high.
func (s *Site) lowerSettings(ctx context.Context) {
	known := s.known.Load()
	inherited := known.Phase == primary && known.Requests != base.RequestLimits{}
	if !inherited && known.Delay <= s.cfg.Delay {
		return
	}
	members, complete := s.cfg.Members(ctx)
	if !complete {
		return
	}
	_ = s.update(ctx, func(st *state) error { // retried in the next round
		longest := slices.MaxFunc(members, func(a, b Settings) int { return cmp.Compare(a.Delay, b.Delay) })
		st.Delay = cmp.Or(longest.Delay, st.Delay)
		below := func(m Settings) bool { return m.Requests.AtLeast(st.Requests) != m.Requests }
		if st.Phase == primary && !slices.ContainsFunc(members, below) {
			st.Requests = base.RequestLimits{}
		}
		return nil
	})
}

// stayReady runs on every node that has an archive or a source. While the site is a standby, it raises the stored delay to this
// node's option, and regularly proves that the node could take over.
func (s *Site) stayReady(ctx context.Context) {
	for live := true; live; live = backoff.Sleep(ctx, idleTick) {
		if v := s.known.Load(); v.Phase == following && v.Delay < s.cfg.Delay {
			_ = s.update(ctx, func(st *state) error { // retried in the next round
				st.Delay = s.delay(st)
				return nil
			})
		}
		s.prove(ctx, false)
	}
}

// prove checks that this node of a standby can follow and decrypt the primary's archive, and can write to both archives. It does
// nothing if the last check is recent: within minProofInterval if requested is set, and otherwise within proofInterval or
// proofRetry.
func (s *Site) prove(ctx context.Context, requested bool) {
	v := s.known.Load()
	s.mu.Lock()
	interval := proofInterval
	if requested {
		interval = minProofInterval
	} else if s.findings[failedProof] != "" {
		interval = proofRetry
	}
	due := v.confirmed && v.Phase == following && v.Newcomer == "" && time.Since(s.proved) >= interval
	if due {
		s.proved = time.Now()
	}
	s.mu.Unlock()
	if !due {
		return
	}
	err := callStore(ctx, s, failureTimeout, func(ctx context.Context) error {
		newest, err := s.newLineages().last(ctx, &v.state, noLimit)
		if err != nil {
			return err
		}
		if claim, claimed := newest.Winner(); claimed && claim.Kind == archiver.MarkReplaced {
			return errRebuild(claim.Next) // replay lists the markers of an idle primary only every idleMarkerInterval
		}
		return s.cfg.Pair.CheckReplayAndWrite(ctx, newest.store, newest.lineage)
	})
	switch {
	case err == nil:
		s.note(failedProof, "")
	case ctx.Err() == nil:
		s.note(failedProof, "this node could not replay or take over: "+err.Error())
	}
}
