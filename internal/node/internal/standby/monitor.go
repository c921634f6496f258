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
	// monitorInterval is how often a primary surveys the stores, and a standby sends a heartbeat.
	monitorInterval = time.Minute
	// silentTime is how long a standby may send no heartbeat.
	silentTime = 3 * monitorInterval
	// proofInterval is how often each node of a standby proves its key and its write access. It does so after proofRetry if the
	// last proof has failed, and after minProofInterval on request.
	proofInterval    = 10 * time.Minute
	proofRetry       = 10 * time.Second
	minProofInterval = 2 * time.Second
	// maxRenewalAge replaces a longer retention as the age at which a lifecycle rule might expire a fence.
	maxRenewalAge = 24 * time.Hour
)

// Settings are the options of one node that a site stores with its data.
type Settings struct {
	Delay    time.Duration      `json:"delay_ns"`
	Requests base.RequestLimits `json:"requests"`
	MaxLag   time.Duration      `json:"max_lag_ns,omitempty"`
	Bounded  bool               `json:"bounded,omitempty"` // the node knows that the site has a bound, and enforces it
	// HasStores says that the node has an archive or a source. Version 0.5.0 does not send it.
	HasStores bool `json:"has_stores,omitempty"`
}

// StoredMaxLag returns the bound that the site enforces unless it is suspended, or 0.
func (s *Site) StoredMaxLag() time.Duration { return s.known.Load().Bound.MaxLag }

// finding is a problem that only this node knows of.
type finding int

const (
	strayLineage finding = iota
	strayClaim
	forgedMarker
	forgedCopy
	silentStandby
	unfitStandby
	failedProof
	numFindings
)

// note sets a finding, or clears it if the message is empty.
func (s *Site) note(f finding, message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.findings[f] = message
}

// noteForged sets or clears the finding about a marker that was set aside.
func (s *Site) noteForged(f finding, markers archiver.Markers) {
	var message string
	if markers.Forged != "" {
		message = fmt.Sprintf("the marker %s in the archive is ignored, because it was not written with the master key", markers.Forged)
	}
	s.note(f, message)
}

// watchPair runs on the primary of a pair. It keeps its claim in both stores, and looks for other primaries and for its standby.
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
	var looked, renewed time.Time
	for wait, failures := time.Duration(0), 0; backoff.Sleep(ctx, wait); {
		if s.checking.Load() {
			wait = tick
			continue
		}
		wait = monitorInterval
		if s.publishClaim(ctx, failureTime) == nil {
			failures = 0
		} else { // the first keyring may be missing yet, and the archiver reports a store that fails
			wait = backoff.Delay(tick, successorInterval, failures)
			failures++
		}
		_ = s.yieldIfOvertaken(ctx) // the next round repeats it
		if time.Since(looked) < monitorInterval {
			continue
		}
		looked = time.Now()
		renews := time.Since(renewed) >= min(s.cfg.Archive.Retention, maxRenewalAge)/2
		err := run(ctx, s, failureTime, func(ctx context.Context) error { return s.lookAround(ctx, began, renews) }) // the findings stay
		if errors.Is(err, archiver.ErrNotArchiving) && s.since(began) < monitorInterval {
			looked, wait = time.Time{}, retryDelay
		}
		if err == nil && renews {
			renewed = looked
		}
		if s.cfg.Paired() {
			s.checkStandbys(ctx, began)
		}
		s.lowerSettings(ctx)
	}
}

// publishClaim copies the claim that has started the current lineage into both stores.
func (s *Site) publishClaim(ctx context.Context, timeout time.Duration) error {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	claim := s.known.Load().Claim
	if claim.Next != lineage {
		claim = archiver.Marker{Kind: archiver.MarkSuccessor, Next: lineage}
	}
	return run(ctx, s, timeout, func(ctx context.Context) error { return s.cfg.Pair.Publish(ctx, claim) })
}

// lookAround surveys the stores for a node that has been the primary's leader since a version. It updates the findings and the
// count of lost transactions, and may renew the fences.
func (s *Site) lookAround(ctx context.Context, since base.Version, renewFences bool) (failures error) {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil {
		return err
	}
	survey := s.cfg.Pair.Survey(ctx, slowTimeout)
	if len(survey.Lineage(lineage).Claims) > 0 { // its lineage may have been deleted, and the claim with it
		failures = s.lookInCopies(ctx, s.cfg.Archive.Store)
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

// describeStrayClaims returns the finding about the claims of restored sites that neither archive knows, with their remedy.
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

// CheckNow repeats the checks of this node that a diagnosis needs to be current.
func (s *Site) CheckNow(ctx context.Context) {
	s.prove(ctx, true)
	if since := s.watching.Load(); since != 0 && s.cfg.Paired() {
		s.checkStandbys(ctx, base.Version(since))
	}
}

// tendStandby does what a standby does once in monitorInterval. newest is the last lineage that it can reach.
func (f *follower) tendStandby(ctx context.Context, newest link) error {
	f.lowerSettings(ctx)
	f.sendHeartbeat(ctx, newest)
	return f.adoptRequestLimits(ctx, newest)
}

// adoptRequestLimits stores how long the primary keeps request IDs.
func (f *follower) adoptRequestLimits(ctx context.Context, newest link) error {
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

// checkReplaced returns an error if a silent lineage has a rival that its own markers do not name.
func (s *Site) checkReplaced(ctx context.Context, v *view, newest link) error {
	if len(newest.Claims) > 0 || s.since(v.Position) < s.delay(&v.state)+idleSilence {
		return nil
	}
	claim := s.newClaim(v)
	claim.Lineage = newest.lineage
	survey, _ := s.survey(ctx, storeTimeout) // replay reports a store that fails
	rivals, _ := s.rivals(ctx, survey, claim)
	if i := slices.IndexFunc(rivals, func(l *archiver.Surveyed) bool { return l.Store != nil }); i >= 0 {
		return errRebuild(rivals[i].ID)
	}
	return nil
}

// delay returns the delay in force. A node cannot shorten it by itself.
func (s *Site) delay(st *state) time.Duration { return max(st.Delay, s.cfg.Delay) }

// lowerSettings shortens the stored delay if no node has that one and some have a shorter one. On a primary, it drops the stored
// request limits once the options of all nodes meet them.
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
	_ = s.update(ctx, func(st *state) error { // the next round repeats it
		longest := slices.MaxFunc(members, func(a, b Settings) int { return cmp.Compare(a.Delay, b.Delay) })
		st.Delay = cmp.Or(longest.Delay, st.Delay)
		below := func(m Settings) bool { return m.Requests.AtLeast(st.Requests) != m.Requests }
		if st.Phase == primary && !slices.ContainsFunc(members, below) {
			st.Requests = base.RequestLimits{}
		}
		return nil
	})
}

// stayReady runs on every node of a standby. It stores a longer delay, and proves that the node could take over.
func (s *Site) stayReady(ctx context.Context) {
	for live := true; live; live = backoff.Sleep(ctx, idleTick) {
		if v := s.known.Load(); v.Phase == following && v.Delay < s.cfg.Delay {
			_ = s.update(ctx, func(st *state) error { // the next round repeats it
				st.Delay = s.delay(st)
				return nil
			})
		}
		s.prove(ctx, false)
	}
}

// prove checks that this node of a standby can follow and decrypt the primary's archive, and write to both stores. It does nothing
// if the last check is recent. A request accepts only a very recent one.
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
	err := run(ctx, s, failureTime, func(ctx context.Context) error {
		newest, err := s.newLineages().last(ctx, &v.state, noLimit)
		if err != nil {
			return err
		}
		if claim, claimed := newest.Winner(); claimed && claim.Kind == archiver.MarkReplaced {
			return errRebuild(claim.Next) // the replay of an idle primary lists the markers only every idleMarkerInterval
		}
		return s.cfg.Pair.Prove(ctx, newest.store, newest.lineage)
	})
	switch {
	case err == nil:
		s.note(failedProof, "")
	case ctx.Err() == nil:
		s.note(failedProof, "this node could not replay or take over: "+err.Error())
	}
}
