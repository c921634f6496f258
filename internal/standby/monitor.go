package standby

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/backoff"
	"github.com/distributedcache/cache/internal/base"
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
)

// Settings are the options of one node that a site stores with its data.
type Settings struct {
	Delay    time.Duration      `json:"delay_ns"`
	Requests base.RequestLimits `json:"requests"`
}

// finding is a problem that only this node knows of.
type finding int

const (
	strayLineage finding = iota
	forgedMarker
	silentStandby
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
func (s *Site) noteForged(markers archiver.Markers) {
	var message string
	if markers.Forged != "" {
		message = fmt.Sprintf("the marker %s in the archive is ignored, because it was not written with the master key", markers.Forged)
	}
	s.note(forgedMarker, message)
}

// watchPair runs on the primary of a pair. It keeps its claim in both stores, and looks for other primaries and for its standby.
func (s *Site) watchPair(ctx context.Context) {
	defer s.note(strayLineage, "")
	defer s.note(silentStandby, "")
	began := s.now()
	var looked time.Time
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
		if time.Since(looked) >= monitorInterval {
			looked = time.Now()
			_ = run(ctx, s, failureTime, func(ctx context.Context) error { return s.lookAround(ctx, began) }) // the findings stay
			s.lowerSettings(ctx)
		}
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

// lookAround updates the findings of a node that has been the primary's leader since a time.
func (s *Site) lookAround(ctx context.Context, since base.Version) error {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil || !s.cfg.Paired() {
		return err
	}
	var stray, silent string
	for _, l := range s.cfg.Pair.Survey(ctx, storeTimeout).Open(lineage) {
		if live, _ := l.WrittenAfter(ctx, max(since, s.ago(2*monitorInterval))); live {
			stray = fmt.Sprintf("another cache writes lineage %s to an archive of this pair, so it may be a second primary", archiver.LineageName(l.ID))
		}
	}
	s.note(strayLineage, stray)
	last, err := s.cfg.Pair.LastHeartbeat(ctx, lineage)
	if err != nil {
		return err
	}
	expected := last != 0 || s.cfg.Host.UsesFormat(base.Format040) // a standby of version 0.3.0 sends none
	if last = cmp.Or(last, since); expected && s.since(last) > silentTime {
		silent = "no standby has followed this primary since " + last.Time().Format(time.RFC3339)
	}
	s.note(silentStandby, silent)
	return ctx.Err()
}

// tendStandby does what a standby does once in monitorInterval. newest is the last lineage that it can reach.
func (f *follower) tendStandby(ctx context.Context, newest link) error {
	f.lowerSettings(ctx)
	_ = f.cfg.Pair.PutHeartbeat(ctx, newest.store, newest.lineage, f.now()) // the proof reports missing write access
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
		s.Prove(ctx, false)
	}
}

// Prove checks that this node of a standby can decrypt the primary's archive, and write to both stores. It does nothing if
// the last check is recent. A request accepts only a very recent one.
func (s *Site) Prove(ctx context.Context, requested bool) {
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
		return s.cfg.Pair.Prove(ctx, newest.store, newest.lineage)
	})
	switch {
	case err == nil:
		s.note(failedProof, "")
	case ctx.Err() == nil:
		s.note(failedProof, "this node could not replay or take over: "+err.Error())
	}
}
