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
)

// successorInterval is how often a primary looks for a successor.
const successorInterval = 5 * time.Second

// CheckAtStart makes this node refuse data calls if the archive shows a successor. It must be called before Run, and waits at
// most storeTimeout. former is the lineage that the node last archived, or 0; a crash with relaxed durability ends it.
func (s *Site) CheckAtStart(ctx context.Context, former uint32) {
	s.former = former
	if s.cfg.Archive.Store == nil || !s.cfg.Host.Store.Finalized() {
		return
	}
	if s.serving.Load() {
		s.checkLineage(ctx)
	}
	s.checking.Store(s.inCluster())
}

func (s *Site) inCluster() bool { return s.cfg.Host.Store.Identity().ClusterID != "" }

// finishCheck completes CheckAtStart in a cluster. The directory may show an earlier lineage, because the node was down or has
// yet to apply its Raft log. Any group knows the current one, and no write can succeed before one responds.
func (s *Site) finishCheck(ctx context.Context) {
	for s.checking.Load() && ctx.Err() == nil {
		bounded, cancel := context.WithTimeout(ctx, storeTimeout)
		record, err := s.cfg.Host.ReadAnySite(bounded)
		cancel()
		if err != nil {
			pause(ctx, tick, nil)
			continue
		}
		if !record.Fenced {
			s.checkLineage(ctx)
		}
		s.checking.Store(ctx.Err() != nil)
	}
	close(s.checked)
}

// awaitCheck returns once finishCheck has.
func (s *Site) awaitCheck(ctx context.Context) error {
	if !s.checking.Load() {
		return nil
	}
	ctx, cancel := s.cfg.CallTimeout.Bound(ctx)
	defer cancel()
	select {
	case <-s.checked:
	case <-ctx.Done():
		return fmt.Errorf("this node has not reached a quorum since it started: %w", base.GivenUp(ctx))
	}
	if s.checking.Load() {
		return base.ErrClosed
	}
	return nil
}

// checkLineage looks for a successor of the current lineage, unless it has done so already.
func (s *Site) checkLineage(ctx context.Context) {
	lineage, err := s.cfg.Host.Lineage()
	if err != nil || lineage == s.examined {
		return
	}
	s.examined = lineage
	rival, err := within(ctx, s, storeTimeout, s.findSuccessor)
	if err != nil {
		s.cfg.Logger.Warn("cannot check the archive for a promoted standby; starting as the primary", "error", err)
		return
	}
	s.noteRival(rival)
}

// watchWithoutQuorum runs on every member. A primary that has lost the catalog or shard 0 cannot store that it is superseded, but
// its other groups still accept writes. Each node then has to find the successor itself.
func (s *Site) watchWithoutQuorum(ctx context.Context) {
	for pause(ctx, successorInterval, nil) {
		if !s.serving.Load() || !s.cfg.Host.Finalized() || s.canStoreRole(ctx) {
			continue
		}
		markers, err := within(ctx, s, storeTimeout, func(ctx context.Context) (none archiver.Markers, _ error) {
			lineage, err := s.cfg.Host.Lineage()
			if err != nil {
				return none, err
			}
			return archiver.ReadMarkers(ctx, s.cfg.Archive.Store, lineage)
		})
		if rival, found := markers.Winner(); err == nil && found && markers.End == 0 { // a demotion has fenced all shards
			s.noteRival(rival)
		}
	}
}

// canStoreRole reports whether the catalog and shard 0 respond.
func (s *Site) canStoreRole(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return s.cfg.ReachLeader(ctx) == nil && s.Refresh(ctx) == nil
}

// noteRival makes this node refuse data calls, unless the marker is zero or belongs to an earlier lineage.
func (s *Site) noteRival(rival archiver.Marker) {
	s.mu.Lock()
	s.rival = rival
	s.mu.Unlock()
	s.publish(s.known.Load())
}

// isCurrent reports whether a marker is in the current lineage. A standalone node never has an outdated one.
func (s *Site) isCurrent(m archiver.Marker) bool {
	if !s.inCluster() {
		return true
	}
	current, err := s.cfg.Host.Lineage()
	return err != nil || current == m.Lineage
}

func (s *Site) knownRival() archiver.Marker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rival
}

// findSuccessor returns the claim that supersedes this primary, or the zero Marker.
func (s *Site) findSuccessor(ctx context.Context) (none archiver.Marker, _ error) {
	own := s.known.Load().Claim
	current, err := s.cfg.Host.Lineage()
	if err != nil {
		return none, err
	}
	for _, lineage := range slices.Compact([]uint32{current, cmp.Or(s.former, current)}) {
		markers, err := archiver.ReadMarkers(ctx, s.cfg.Archive.Store, lineage)
		if err != nil {
			return none, err
		}
		// A node that was down during a demotion learns of it from its peers.
		demoted := markers.End != 0 && (lineage != current || !s.known.Load().confirmed)
		if rival, found := markers.Winner(); found && !demoted && rival.Next != own.Next {
			return rival, nil
		}
	}
	return none, nil
}

// yieldToSuccessor makes the site superseded if the archive shows a successor.
func (s *Site) yieldToSuccessor(ctx context.Context) (err error) {
	before := s.known.Load().job()
	rival := s.knownRival()
	if rival.Next == 0 || !s.isCurrent(rival) {
		rival, err = s.findSuccessor(ctx)
	}
	if err != nil || rival.Next == 0 {
		return err
	}
	return s.update(ctx, func(st *state) error {
		if st.Phase == primary && st.job() == before {
			st.enter(superseded)
			st.Lost = rival.Version
		}
		return nil
	})
}

// watchForSuccessor runs on a primary. It also finds a demotion whose caller has failed before it could fence the shards.
func (s *Site) watchForSuccessor(ctx context.Context) {
	for live := true; live; live = pause(ctx, successorInterval, nil) {
		bounded, cancel := context.WithTimeout(ctx, storeTimeout)
		_ = s.yieldToSuccessor(bounded) // the archiver reports a store that fails
		cancel()
		_ = s.Refresh(ctx)
	}
}

// keepFenced is the step of the phase superseded.
func (s *Site) keepFenced(ctx context.Context, v *view) (time.Duration, error) {
	_, err := s.cfg.Host.FenceShards(ctx, v.record)
	return time.Hour, err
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
		pause(ctx, wait, changed)
	}
}

func (s *Site) sendMarker(ctx context.Context, v *view, m archiver.Marker) error {
	ctx, cancel := context.WithTimeout(ctx, failureTime)
	defer cancel()
	l := s.newLineages()
	store, err := l.storeOf(ctx, &v.state, m.Lineage)
	if err == nil {
		err = archiver.PutMarker(ctx, store, m)
	}
	if err == nil && m.Kind == archiver.MarkSuccessor {
		err = l.settle(ctx, &v.state, m)
	}
	if err != nil {
		return err
	}
	return s.update(ctx, func(st *state) error {
		st.Unsent = slices.DeleteFunc(slices.Clone(st.Unsent), func(other archiver.Marker) bool { return other == m })
		return nil
	})
}

// settle leaves one primary after a forced promotion that had rivals, or could not look for them. Among all lineages that descend
// from the same one, the latest promotion wins, and the others get a MarkReplaced.
func (l *lineages) settle(ctx context.Context, st *state, own archiver.Marker) error {
	winner := own
	var unclaimed []link
	queue := []uint32{own.Lineage}
	for i := 0; i < min(len(queue), maxHops); i++ {
		store, err := l.storeOf(ctx, st, queue[i])
		if errors.Is(err, errNoLog) { // that site has not started its log, and will do so in the source
			store, err = l.cfg.SourceOr(l.cfg.Archive.Store), nil
		}
		if err != nil {
			return err
		}
		markers, err := archiver.ReadMarkers(ctx, store, queue[i])
		if err != nil {
			return err
		}
		if len(markers.Claims) == 0 {
			unclaimed = append(unclaimed, link{lineage: queue[i], store: store})
		}
		for _, claim := range markers.Claims {
			if claim.Kind == archiver.MarkSuccessor && !slices.Contains(queue, claim.Next) {
				queue = append(queue, claim.Next)
			}
			if claim.After(winner) {
				winner = claim
			}
		}
	}
	if len(unclaimed) < 2 {
		return nil
	}
	for _, loser := range slices.DeleteFunc(unclaimed, func(k link) bool { return k.lineage == winner.Next }) {
		m := archiver.Marker{Kind: archiver.MarkReplaced, Lineage: loser.lineage, Version: min(own.Version, winner.Version), Next: winner.Next, At: winner.At}
		if err := archiver.PutMarker(ctx, loser.store, m); err != nil {
			return err
		}
	}
	return nil
}
