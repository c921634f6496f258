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

// successorInterval is how often a primary looks for a successor.
const successorInterval = 5 * time.Second

// CheckAtStart makes this node refuse data calls if the archive shows a successor. It must be called before Run. former is the
// lineage that the node last archived, or 0. A site that is not one of a pair has no successor if it is new, and
// no site has one before it is finalized.
func (s *Site) CheckAtStart(ctx context.Context, former uint32, isNew, finalized bool) {
	if !s.inCluster() {
		s.former = former // a crash with relaxed durability ends a lineage
	}
	canHaveSuccessor := s.cfg.Archive.Store != nil && !isNew
	canHaveRival := canHaveSuccessor || s.cfg.Paired()
	if !finalized || !canHaveRival {
		s.checking.Store(false)
		return
	}
	if s.serving.Load() && canHaveSuccessor {
		s.checkLineage(ctx)
	}
	s.mayBeEmpty.Store(s.cfg.Paired() && former == 0 && s.serving.Load() && s.known.Load().Claim.Next == 0)
	s.checking.Store(s.inCluster() || s.mayBeEmpty.Load())
}

func (s *Site) inCluster() bool { return s.cfg.Host.Store.Identity().ClusterID != "" }

// finishCheck completes CheckAtStart. In a cluster, the directory may show an earlier lineage, because the node was down or has
// yet to apply its Raft log. Any group knows the current one, and no write can succeed before one responds.
func (s *Site) finishCheck(ctx context.Context) {
	for s.checking.Load() && ctx.Err() == nil {
		bounded, cancel := context.WithTimeout(ctx, storeTimeout)
		record, err := s.cfg.Host.ReadAnySite(bounded)
		cancel()
		if err == nil && !record.Fenced {
			s.checkLineage(ctx)
			if s.mayBeEmpty.Load() {
				err = s.checkEmptySite(ctx)
			}
		}
		if err == nil && s.mayBeEmpty.Load() {
			err = s.learnDecision(ctx)
		}
		if err != nil {
			backoff.Sleep(ctx, tick)
			continue
		}
		if ctx.Err() == nil {
			s.mayBeEmpty.Store(false)
			s.checking.Store(false)
		}
	}
	close(s.checked)
}

// learnDecision reads the state of a site that may be new. Another node may have made it a newcomer, whose shards are fenced only
// afterward. Unlike Refresh, it does not wait for this node to hear that the cluster is finalized.
func (s *Site) learnDecision(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := s.adopt(s.cfg.Host.ReadSite(ctx))
	return err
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
	if err != nil || lineage == s.examined || s.cfg.Archive.Store == nil {
		return
	}
	s.examined = lineage
	rival, err := s.findSuccessor(ctx, true)
	if err != nil {
		s.cfg.Logger.Warn("cannot check the archive for a promoted standby; starting as the primary", "error", err)
		return
	}
	s.noteRival(rival)
}

// watchWithoutQuorum runs on every member. A primary that has lost the catalog or shard 0 cannot store that it is superseded, but
// its other groups still accept writes. Each node then has to find the successor itself.
func (s *Site) watchWithoutQuorum(ctx context.Context) {
	for backoff.Sleep(ctx, successorInterval) {
		if !s.serving.Load() || !s.cfg.Host.Finalized() || s.canStoreRole(ctx) {
			continue
		}
		lineage, err := s.cfg.Host.Lineage()
		if err != nil {
			continue
		}
		markers, err := s.readClaims(ctx, lineage, s.cfg.Paired())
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
	lineage, err := s.cfg.Host.Lineage()
	return err != nil || lineage == m.Lineage
}

func (s *Site) knownRival() archiver.Marker {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rival
}

// readClaims returns the markers of a lineage that this site has written. Copies show a claim although the lineage was deleted, or
// its archive cannot be read.
func (s *Site) readClaims(ctx context.Context, lineage uint32, withCopies bool) (archiver.Markers, error) {
	authenticate := s.cfg.Host.Store.ClusterFormat() >= base.Format040
	markers, err := within(ctx, s, storeTimeout, func(ctx context.Context) (archiver.Markers, error) {
		return s.cfg.Pair.ReadMarkers(ctx, s.cfg.Archive.Store, lineage, authenticate)
	})
	if len(markers.Claims) > 0 || !withCopies {
		return markers, err
	}
	copies, _ := within(ctx, s, briefTimeout, func(ctx context.Context) (archiver.Markers, error) { // the other site may be lost
		return s.cfg.Pair.ReadCopies(ctx, s.cfg.SourceOr(s.cfg.Archive.Store), lineage, authenticate)
	})
	markers.Claims = copies.Claims
	markers.Forged = cmp.Or(markers.Forged, copies.Forged)
	if len(markers.Claims) > 0 {
		return markers, nil
	}
	return markers, err
}

// findSuccessor returns the claim that supersedes this primary, or the zero Marker. It also responds to a ping.
func (s *Site) findSuccessor(ctx context.Context, withCopies bool) (none archiver.Marker, _ error) {
	own := s.known.Load().Claim
	present, err := s.cfg.Host.Lineage()
	if err != nil {
		return none, err
	}
	for _, lineage := range slices.Compact([]uint32{present, cmp.Or(s.former, present)}) {
		markers, err := s.readClaims(ctx, lineage, withCopies)
		if err != nil {
			return none, err
		}
		if lineage == present {
			s.noteForged(markers)
			s.answerPing(markers.Ping)
		}
		// A node that was down during a demotion learns of it from its peers.
		demoted := markers.End != 0 && (lineage != present || !s.known.Load().confirmed && s.inCluster())
		rival, found := markers.Winner()
		overtaken := lineage != present && !rival.After(own)
		if found && !demoted && !overtaken && rival.Next != own.Next {
			return rival, nil
		}
	}
	return none, nil
}

// answerPing extends the log if a ping is new.
func (s *Site) answerPing(ping string) {
	if last := s.ping.Swap(&ping); ping != "" && (last == nil || *last != ping) {
		s.cfg.Archiver().Extend()
	}
}

// yieldToSuccessor makes the site superseded if the archive shows a successor.
func (s *Site) yieldToSuccessor(ctx context.Context) (err error) {
	before := s.known.Load().job()
	rival := s.knownRival()
	if rival.Next == 0 || !s.isCurrent(rival) {
		rival, err = s.findSuccessor(ctx, s.cfg.Paired())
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
	defer s.note(forgedMarker, "")
	for ctx.Err() == nil {
		began := time.Now()
		bounded, cancel := context.WithTimeout(ctx, failureTime)
		_ = s.yieldToSuccessor(bounded) // the archiver reports a store that fails
		cancel()
		_ = s.Refresh(ctx)
		backoff.Sleep(ctx, max(successorInterval-time.Since(began), tick))
	}
}
